import KVMembership
import KVCluster
import KVServing
import KVCore
import KVWire

/// Answers Run, a batch of Redis commands. A Run is executed like any other write, unless it only reads (rule S6 of
/// docs/replication.md).
final class RunService {
    private let loop: LoopContext
    private let runs: RunExecutor
    private let writes: WriteService
    private let router: RequestRouter

    // Copied from `loop`, because reaching them through it costs each request a retain and a release.
    private let frames: ResponseFrames
    private let responder: Responder
    private let access: AccessControl

    init(_ loop: LoopContext, executor: RunExecutor, writes: WriteService, router: RequestRouter) {
        self.loop = loop
        runs = executor
        self.writes = writes
        self.router = router
        frames = loop.frames
        responder = loop.responder
        access = loop.access
    }

    @inline(never)
    func run(_ exchange: Exchange) -> Refusal? {
        let mutation = Mutation.run(RunWrite(executor: .passUnretained(runs)))
        do throws(Refusal) {
            try runs.decode(exchange.request.pointee.payload, from: exchange.request.pointee.caller)
            try mutation.options.checkID()
        } catch { return error }
        defer { if let key = runs.end() { auditDenial(of: key, exchange) } }
        guard loop.table.store(runs.shard) != nil || exchange.request.pointee.isRouted else {
            return .notHosted(shard: runs.shard)
        }
        // The key hashes are placeholders, because a Run finds and hashes its keys as it executes.
        let refusal =
            runs.mayWrite
            ? writes.write(mutation, at: KeyPlace(hash: 0, fingerprint: 0), of: runs.shard, exchange)
            : readRun(of: runs.shard, mutation.options, exchange)
        if let refusal { runs.note(refusal) }
        return refusal
    }

    private func readRun(of shard: Int, _ options: WriteOptions, _ exchange: Exchange) -> Refusal? {
        let request = exchange.request.pointee
        let now = exchange.now
        let start = exchange.output.count
        var hold: Hold?
        let refusal = loop.withReplica(shard) { replica -> Refusal? in
            do throws(Refusal) {
                let reading = try replica.read(
                    hasLease: loop.table.hasLease(shard, now: now),
                    heldBytes: responder.heldBytes(of: shard, .read) + request.payload.count,
                    ReplicaContext(now: now),
                    reply: Reply(frames: frames, output: exchange.output, requestID: exchange.id),
                    runs.run
                )
                guard case .answered(let version) = reading else { return .wrongView(shard: shard) }
                if replica.keeps(.holdRead) { hold = replica.hold(until: version, .read, for: loop.loopBit) }
                return nil
            } catch { return error }
        }
        switch refusal {
        case .wrongView where options.view == View.Number.none || request.isRouted, .notReady where request.isRouted:
            return router.forward(request, of: shard, now: now)
        case let refusal?: return refusal
        case nil: break
        }
        guard let hold else { return nil }
        loop.look(at: shard)
        // If the Run has no id, assign one, so that this node can retry it at the primary if the local replica is
        // dropped while the response is held.
        let call = options.hasID ? CallID.none : responder.assignID(of: shard, .read, began: 0)
        responder.hold(
            request,
            key: runs.tag,
            from: start,
            in: exchange.output,
            until: hold,
            named: call,
            now: now
        )
        return nil
    }

    @inline(never)
    private func auditDenial(of key: [UInt8], _ exchange: Exchange) {
        let request = exchange.request.pointee
        let key = String(decoding: key, as: UTF8.self)
        let text = "\(request.caller.name.debugDescription) may not use the key \(key.debugDescription)"
        access.audit(.denied, request, text)
        responder.meter.fail(.run, .permissionDenied)
    }
}
