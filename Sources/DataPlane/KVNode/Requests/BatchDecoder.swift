import KVCore
import KVMetadata
import KVReplica
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire
import Synchronization

/// Turns a batch of frames into validated, authorized requests, and prefetches the memory that they will need. Looking
/// up a key takes two dependent cache misses, and prefetching overlaps the misses of a whole batch.
final class BatchDecoder {
    private let locator: KeyLocator
    private let deadlines: CallDeadlines
    private let decoder = RequestDecoder()
    private let results = UnsafeMutablePointer<DecodedRequest>.allocate(capacity: ServerConnection.batchLimit)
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
        results.deallocate()
        identified.deallocate()
    }

    /// The decoded requests of the last batch. They are valid until the next call of `decode`.
    var decodedRequests: UnsafePointer<DecodedRequest> { UnsafePointer(results) }
    /// The same requests in encoded form, with their callers.
    var identifiedRequests: UnsafeMutablePointer<NodeRequest> { identified }

    /// Decodes requests until the decoder's arena is full, and returns how many it decoded: at least one.
    func decode(_ requests: UnsafeBufferPointer<RequestFrame>, now: StopwatchTime) -> Int {
        // A Replicate is unpacked twice: first itself, and then the write inside it.
        let firstBytes = requests[0].content.received.count
        decoder.reset(firstPayloadBytes: firstBytes * (requests[0].method == .replicate ? 2 : 1))
        var count = 0
        while count < min(requests.count, ServerConnection.batchLimit) {
            let (request, verdict) = access.identify(requests[count])
            (identified + count).initialize(to: request)
            deadlines.apply(to: &identified[count], now: now)
            (results + count).initialize(to: decodeRequest(&identified[count], verdict))
            if case .refused = results[count], decoder.isFull, count > 0 { break }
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
        var request = request
        decoder.reset(firstPayloadBytes: request.payload.count)
        return decodeRequest(&request, .admitted)
    }

    @inline(__always)
    private func decodeRequest(_ request: inout NodeRequest, _ verdict: AccessControl.Verdict) -> DecodedRequest {
        if verdict == .denied { return .denied }
        switch request.method.path {
        case .get:
            guard let get = GetRequest.Borrowed(request.payload, decoder) else { return .refused(.malformed) }
            if verdict == .limited, !get.allKeys(satisfy: { access.allows($0, to: .read, on: request.connection) }) {
                return .denied
            }
            return decodeRequest(at: locator.locate(get), key: get.key) { .get(get, $0) }
        case .write:
            let decoded = write(request.method, request.payload, verdict, of: &request)
            return request.hasExpired ? decoded.expired : decoded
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
        var frame = frame
        let decoded = write(method, request.write, verdict, of: &frame)
        guard case .write(let mutation, let location) = decoded else { return decoded }
        guard mutation.options.hasID else { return .refused(.notReplicable) }
        // The view of another shard may have the same number, and other members.
        guard location.shard == request.shard else {
            return .refused(
                .invalid(
                    "the key belongs to another shard: fetch the shard map, and route by its numShards and hashTags"
                )
            )
        }
        return .replicate(mutation, shard: location.shard)
    }

    @inline(__always)
    private func write(
        _ method: Method,
        _ payload: UnsafeRawBufferPointer,
        _ verdict: AccessControl.Verdict,
        of request: inout NodeRequest
    ) -> DecodedRequest {
        guard let mutation = Mutation.decode(method, payload, decoder) else {
            if decoder.takeSplitField() { return .refused(.invalid(.splitField)) }
            return .refused(method == .transact && decoder.isFull ? .invalid(.longTransaction) : .malformed)
        }
        request.hasCallID = mutation.options.hasID
        if verdict == .limited, !mutation.allKeys(satisfy: { access.allows($0, to: .write, on: request.connection) }) {
            return .denied
        }
        if case .lock(let lock) = mutation, lock.request.ageMilliseconds != 0, !access.isMember(request.connection) {
            return .refused(.invalid("only nodes may set age_ms: omit the field"))
        }
        if verdict != .admitted, !RedisLayoutGuard(access: access).admit(mutation, request) { return .layoutDenied }
        return decodeRequest(at: locator.locate(mutation), key: mutation.key) { .write(mutation, $0) }
    }

    @inline(__always)
    private func decodeRequest(
        at lookup: KeyLocator.Location,
        key: @autoclosure () -> UnsafeRawBufferPointer,
        _ makeRequest: (KeyLocation) -> DecodedRequest
    ) -> DecodedRequest {
        switch lookup {
        case .here(let location): makeRequest(location)
        case .elsewhere(let shard): .elsewhere(key: key(), shard: shard)
        case .refused(let refusal): .refused(refusal)
        }
    }

    private func prefetch(_ count: Int) {
        for index in 0..<count {
            guard let location = results[index].location else { continue }
            let isWrite = if case .get = results[index] { false } else { true }
            location.prefetchSlot(isWrite: isWrite)
            guard case .write = results[index] else { continue }
            table.prefetchCall(.slot, of: location.client, in: location.shard)
        }
        for index in 0..<count {
            guard let location = results[index].location else { continue }
            location.prefetchRecord()
            guard case .write = results[index] else { continue }
            table.prefetchCall(.outcomes, of: location.client, in: location.shard)
            location.prefetchDigest()
        }
    }
}
