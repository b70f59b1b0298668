import KVCore
import KVMetadata
import KVReplica
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire
import Synchronization

/// Turns a batch of frames into validated, authorized commands, and prefetches the memory that they will need. Looking
/// up a key takes two dependent cache misses, and prefetching overlaps the misses of a whole batch.
final class BatchDecoder {
    private let locator: KeyLocator
    private let deadlines: CallDeadlines
    private let decoder = RequestDecoder()
    private let commands = UnsafeMutablePointer<DecodedRequest>.allocate(capacity: ServerConnection.batchLimit)
    private let identified = UnsafeMutablePointer<NodeRequest>.allocate(capacity: ServerConnection.batchLimit)

    // Copied from the loop's context, to save each request an indirection.
    private let table: ShardTable
    private let access: AccessControl

    init(_ loop: LoopContext, deadlines: CallDeadlines) {
        self.deadlines = deadlines
        table = loop.table
        locator = KeyLocator(loop.table)
        access = loop.access
    }

    deinit {
        commands.deallocate()
        identified.deallocate()
    }

    /// The commands of the last batch. They are valid until the next call of `decode`.
    var decoded: UnsafePointer<DecodedRequest> { UnsafePointer(commands) }
    /// The requests of those commands, with their callers.
    var decodedRequests: UnsafePointer<NodeRequest> { UnsafePointer(identified) }

    /// Decodes requests until the decoder's arena is full, and returns how many it decoded: at least one.
    func decode(_ requests: UnsafeBufferPointer<RequestFrame>, now: StopwatchTime) -> Int {
        // A Replicate is unpacked twice: first itself, and then the write inside it.
        decoder.reset(firstPayloadBytes: requests[0].payload.count * (requests[0].method == .replicate ? 2 : 1))
        var count = 0
        while count < min(requests.count, ServerConnection.batchLimit) {
            let (request, verdict) = access.identify(requests[count])
            (identified + count).initialize(to: request)
            deadlines.apply(to: &identified[count], now: now)
            (commands + count).initialize(to: command(identified[count], verdict))
            if case .refused = commands[count], decoder.isFull, count > 0 { break }
            count += 1
            // End the batch after an Authenticate, because the permissions of the following requests depend on its
            // result.
            if requests[count - 1].method == .authenticate { break }
        }
        // A single request has no other cache misses to overlap with.
        if count > 1 { prefetch(count) }
        return count
    }

    /// Decodes a write again that has waited since its authorization. It invalidates the last batch.
    @inline(never)
    func decode(authorized request: NodeRequest) -> DecodedRequest {
        decoder.reset(firstPayloadBytes: request.payload.count)
        return command(request, .admitted)
    }

    @inline(__always)
    private func command(_ request: NodeRequest, _ verdict: AccessControl.Verdict) -> DecodedRequest {
        if verdict == .denied { return .denied }
        switch request.method.path {
        case .get:
            guard let get = GetRequest.Borrowed(request.payload, decoder) else { return .refused(.malformed) }
            if verdict == .limited, !get.allKeys(satisfy: { access.allows($0, to: .read, on: request.connection) }) {
                return .denied
            }
            return command(at: locator.locate(get), key: get.key) { .get(get, $0) }
        case .write:
            let command = write(request.method, request.payload, verdict, of: request)
            return request.hasExpired ? command.expired : command
        case .replicate: return replicate(request, verdict)
        case .appendEntries:
            return AppendEntriesRequest.Borrowed(request.payload, decoder).map { .appendEntries($0) }
                ?? .refused(.malformed)
        case .run: return .run
        case .cold: return .cold
        }
    }

    /// Decodes a replicating client's copy of a write, and checks it like the write itself.
    @inline(never)
    private func replicate(_ frame: NodeRequest, _ verdict: AccessControl.Verdict) -> DecodedRequest {
        guard let request = ReplicateRequest.Borrowed(frame.payload, decoder) else { return .refused(.malformed) }
        let method = Method(rawValue: UInt16(clamping: request.writeMethod))
        guard method.path == .write else { return .refused(.notReplicable) }
        let command = write(method, request.write, verdict, of: frame)
        guard case .write(let mutation, let target) = command else { return command }
        guard mutation.options.hasID else { return .refused(.notReplicable) }
        // The view of another shard may have the same number, and other members.
        guard target.shard == request.shard else {
            return .refused(
                .invalid("the key is of another shard: fetch the shard map, and route by its numShards and hashTags")
            )
        }
        return .replicate(mutation, shard: target.shard)
    }

    @inline(__always)
    private func write(
        _ method: Method,
        _ payload: UnsafeRawBufferPointer,
        _ verdict: AccessControl.Verdict,
        of request: NodeRequest
    ) -> DecodedRequest {
        guard let mutation = Mutation.decode(method, payload, decoder) else {
            return .refused(method == .transact && decoder.isFull ? .invalid(.longTransaction) : .malformed)
        }
        if verdict == .limited, !mutation.allKeys(satisfy: { access.allows($0, to: .write, on: request.connection) }) {
            return .denied
        }
        if verdict != .admitted, !RedisLayoutGuard(access: access).admit(mutation, request) { return .layoutDenied }
        return command(at: locator.locate(mutation), key: mutation.key) { .write(mutation, $0) }
    }

    @inline(__always)
    private func command(
        at location: KeyLocator.Location,
        key: @autoclosure () -> UnsafeRawBufferPointer,
        _ command: (KeyLocation) -> DecodedRequest
    ) -> DecodedRequest {
        switch location {
        case .here(let target): command(target)
        case .elsewhere(let shard): .elsewhere(key: key(), shard: shard)
        case .refused(let refusal): .refused(refusal)
        }
    }

    private func prefetch(_ count: Int) {
        for index in 0..<count {
            guard let target = commands[index].target else { continue }
            let isWrite = if case .get = commands[index] { false } else { true }
            target.prefetchSlot(isWrite: isWrite)
            guard case .write = commands[index] else { continue }
            table.prefetchCall(.slot, of: target.client, in: target.shard)
        }
        for index in 0..<count {
            guard let target = commands[index].target else { continue }
            target.prefetchRecord()
            guard case .write = commands[index] else { continue }
            table.prefetchCall(.outcomes, of: target.client, in: target.shard)
            target.prefetchDigest()
        }
    }
}
