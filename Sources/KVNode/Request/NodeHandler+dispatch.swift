import CKeyValueProto
import KVCore
import KVWire

/// A request that is being answered.
struct Exchange {
    let request: UnsafePointer<RequestFrame>
    /// The monotonic clock, in milliseconds.
    let now: MonotonicTime
    unowned(unsafe) let output: OutputBuffer

    var id: UInt32 { request.pointee.requestID }
}

/// Gives each command to the function that executes it. That function returns a refusal instead of answering it,
/// because the words are made without a lock.
extension NodeHandler {
    @inline(__always)
    func dispatch(_ index: Int, _ exchange: Exchange) {
        let (start, before) = (batchStart, exchange.output.count)
        let refusal: Refusal?
        switch commands[index] {
        case .get(let get, let target): refusal = read(get, at: target, exchange)
        case .write(.set(let set), let target) where exchange.request.pointee.method == .replicateSet:
            refusal = replicate(set, at: target, exchange)
        case .write(.lock(let lock, _), let target): refusal = self.lock(lock, at: target, exchange)
        case .write(let mutation, let target): refusal = write(mutation, at: target.place, of: target.shard, exchange)
        case .run: refusal = run(exchange)
        case .store(let store): refusal = receive(store, exchange)
        case .refused(let found): refusal = found
        case .elsewhere(_, let shard): refusal = .notHosted(shard: shard)
        case .denied:
            deny(exchange)
            refusal = nil
        case .cold:
            // A caller that asks in a batch waits for the end.
            let rest = beginCold(exchange.request.pointee, now: exchange.now, output: exchange.output)
            while rest?.step(now: exchange.now, output: exchange.output) == false {}
            refusal = nil
        }
        meter.count(exchange.request.pointee.method)
        if needsTokens { access.count(on: exchange.request.pointee.connection) }
        let command = commands + index
        observer.note(exchange.request, command.pointee, now: exchange.now)
        if let refusal { refuse(refusal, exchange) }
        // Without output it is answered later.
        if start != .zero, exchange.output.count > before { meter.time(exchange.request.pointee.method, since: start) }
    }

    @inline(never)
    private func deny(_ exchange: Exchange) {
        let error = access.denial(of: exchange.request.pointee.method, on: exchange.request.pointee.connection)
        meter.fail(exchange.request.pointee.method, error.code)
        frames.error(exchange.id, error, to: exchange.output)
    }

    @inline(never)
    func refuse(_ refusal: Refusal, _ exchange: Exchange) {
        var refusal = refusal
        // A Run is forwarded only together with its caller's ACL, which this request lacks.
        if case .notHosted(let shard) = refusal, exchange.request.pointee.isRouted,
            exchange.request.pointee.method != .run
        {
            guard let other = forward(exchange.request.pointee, of: shard, now: exchange.now) else { return }
            refusal = other
        }
        var error = refusal.error(method: exchange.request.pointee.method, node: node)
        if case .severalShards = refusal, let request = try? TransactRequest(decoding: exchange.request.pointee.payload)
        {
            error.message = request.explainShards(routing)
        }
        switch refusal {
        case .memoryFull: node.reportFullMemory()
        case .overloaded, .tooManyWaiters: node.budget.noteRefusal()
        default: break
        }
        meter.fail(exchange.request.pointee.method, error.code)
        frames.error(exchange.id, error, to: exchange.output)
    }

    func beginCold(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any LongAnswer)? {
        do throws(RPCError) {
            guard let method = coldMethods[request.method] else {
                throw Refusal.unknownMethod.error(method: request.method, node: node)
            }
            try access.admit(request)
            return try method.answer(self, request, now: now, output)
        } catch {
            meter.fail(request.method, error.code)
            frames.error(request.requestID, error, to: output)
            return nil
        }
    }

    // MARK: Requests for the primary

    /// Hands a Get, a write or GetShardContents to the forwarder.
    /// - Parameter answerBytes: the size that its answer will probably have.
    @inline(never)
    func forward(_ request: RequestFrame, of shard: Int, answerBytes: Int = 0, now: MonotonicTime) -> Refusal? {
        guard node.directory.view(of: shard)?.members.isEmpty != true else { return .notHosted(shard: shard) }
        let (bytes, forwarder) = (request.payload.count + answerBytes, node.forwarder)
        guard forwarder.hasRoom(for: bytes) else { return .overloaded }
        func caller() -> Forwarder.Caller {
            lateBytes += answerBytes
            return Forwarder.Caller(
                shard: shard,
                address: address(of: request),
                deadline: deadline(of: request, now: now),
                connection: liveness(of: request.connection),
                bytes: bytes
            )
        }
        do throws(RPCError) {
            switch request.method {
            case .get:
                var get = try GetRequest(decoding: request.payload)
                get.view = View.Number.unknown
                forwarder.read(get, for: caller())
            case .getShardContents:
                forwarder.read(try GetShardContentsRequest(decoding: request.payload), for: caller())
            case .lock: forward(try LockRequest(decoding: request.payload), request, of: shard, now: now)
            default:
                guard request.method != .passOn, let type = request.method.writeRequest else {
                    return .notHosted(shard: shard)
                }
                let write = try type.init(decoding: request.payload)
                forwarder.write(write, for: caller())
            }
            return nil
        } catch { return .malformed }
    }

    /// Sends an operator's request to the node that it names, for a caller that reaches only this node.
    /// - Returns: false = the name is empty or this node's, so this node answers.
    func relay(_ request: some RequestMessage, _ frame: RequestFrame, to name: String, now: MonotonicTime)
        throws(RPCError) -> Bool
    {
        if name.isEmpty || name == node.name { return false }
        // The largest of these answers is a status, which has a line for each shard.
        let bytes = 4096 + 128 * table.shardCount
        guard node.forwarder.hasRoom(for: bytes) else { throw Overload.error }
        lateBytes += bytes
        let timeout = deadline(of: frame, now: now).milliseconds(since: now)
        node.forwarder.relay(request, to: name, timeoutMilliseconds: timeout, bytes: bytes, address(of: frame))
        return true
    }

    func liveness(of connection: UInt64) -> ConnectionLiveness {
        if let known = waitingConnections[connection] { return known }
        waitingConnections[connection] = ConnectionLiveness()
        return waitingConnections[connection]!
    }

    /// The timeout of a request that has none, in milliseconds.
    private static var defaultTimeout: UInt64 { 5000 }

    @inline(__always)
    func deadline(of request: RequestFrame, now: MonotonicTime) -> MonotonicTime {
        let timeout = UInt64(request.timeoutMilliseconds)
        return now + (timeout == 0 ? Self.defaultTimeout : min(timeout, longestCall))
    }
}
