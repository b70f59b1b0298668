import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization

/// A follower's GetShardContents page that waits for the primary's decision on the values that it has left out as
/// expired (rule S6 of docs/internals/replication.md).
///
/// The follower reads these keys at the primary, one batch at a time. The primary commits a tombstone if the value has
/// expired there too. Otherwise the page gets the value after all.
final class FollowerPage: Waiter {
    /// The primary's responses to one batch of Gets. Any thread may add to them.
    private final class Responses: Sendable {
        let state: Mutex<(pendingCount: Int, byKey: [[UInt8]: GetResponse])>

        init(count: Int) { state = Mutex((count, [:])) }

        /// Returns whether this was the last result.
        func add(_ result: Result<GetResponse, RPCError>, for key: [UInt8]) -> Bool {
            state.withLock {
                $0.byKey[key] = try? result.get()
                $0.pendingCount -= 1
                return $0.pendingCount == 0
            }
        }

        /// Nil until each Get has a response or has failed.
        var byKey: [[UInt8]: GetResponse]? { state.withLock { $0.pendingCount == 0 ? $0.byKey : nil } }
    }

    private static let maxBatchCount = 128
    private static let maxBatchBytes = 64 << 10
    /// The estimated memory of a Get that is in flight, apart from its key.
    private static let requestBytes = 1024
    /// The estimated time to look up a key and to send its Get, in nanoseconds.
    private static let keyNanoseconds = 1000

    private let page: EncodedPage
    private let maxBytes: Int
    /// The request's frame, without its payload.
    private let frame: NodeRequest
    private let connection: ConnectionLiveness
    private let deadline: MonotonicTime
    private unowned let gate: CommitGate
    private var dependency: Dependency
    /// The keys that follow `batch`.
    private let overdueKeys: OverdueKeys
    /// The keys that are being decided.
    private var batch: [[UInt8]] = []
    /// Nil unless the primary has been asked about `batch`.
    private var responses: Responses?
    /// The end of the pause after Gets that have not decided their keys.
    private var retryAt = MonotonicTime.zero
    /// The values that have not expired at the primary, or have been replaced.
    private var addedValues: [ShardValue] = []
    private var responseBytes: Int

    private var node: Node { room.loop.node }

    /// Defers the response to `active`.
    /// - Throws: OVERLOADED if the caller has used up its memory for forwarded requests.
    @discardableResult
    init(
        _ page: EncodedPage,
        from builder: ContentsPageBuilder,
        to active: ActiveRequest,
        on connection: ConnectionLiveness,
        in room: WaitingRoom,
        gate: CommitGate
    ) throws(RPCError) {
        overdueKeys = builder.overdueKeys
        try overdueKeys.charge(page.byteCount + min(overdueKeys.count, Self.maxBatchCount) * Self.requestBytes)
        self.page = page
        self.connection = connection
        self.gate = gate
        frame = active.request.pointee
        maxBytes = builder.maxBytes
        deadline = frame.deadline(now: active.now, longestCall: room.loop.node.times.longestCall)
            .earlier(by: frame.replyMilliseconds)
        dependency = builder.dependency
        responseBytes = page.byteCount
        super.init(in: room)
        _ = room.loop.responder.deferReply(to: frame)
        room.park(self, for: frame)
    }

    override func run(now: MonotonicTime, budget: inout Int) {
        do throws(RPCError) {
            guard now < deadline, !isAbandoned else { throw node.directory.notReady(dependency.shard) }
            guard try advance(now: now, budget: &budget) else { return }
            let rest = GetShardContentsResponse(values: addedValues)
            finish(now: now) { gate.send(page, followedBy: rest, after: dependency, $0) }
        } catch {
            finish(now: now) { room.loop.responder.fail(error, $0) }
        }
    }

    /// A caller that has only stopped sending may still read the response.
    private var isAbandoned: Bool {
        connection.hasEnded.load(ordering: .relaxed)
            || interruption == .callerLeft && !connection.hasStoppedSending.load(ordering: .relaxed)
    }

    /// Works on one batch. Returns true once all keys are decided, and otherwise schedules the next run.
    private func advance(now: MonotonicTime, budget: inout Int) throws(RPCError) -> Bool {
        let received = responses?.byKey
        if responses != nil && received == nil || now < retryAt {
            room.schedule(self, at: responses == nil ? min(retryAt, deadline) : deadline)
            return false
        }
        responses = nil
        if batch.isEmpty { batch = overdueKeys.take(count: Self.maxBatchCount, bytes: Self.maxBatchBytes) }
        budget -= batch.count * Self.keyNanoseconds
        try decideBatch(by: received ?? [:], now: now)
        if batch.isEmpty {
            if overdueKeys.isEmpty { return true }
            room.schedule(self)
        } else if received == nil, let primary = node.directory.route(of: dependency.shard).primary {
            readBatch(at: primary)
            room.schedule(self, at: deadline)
        } else {
            retryAt = now + node.times.heartbeat / 2
            room.schedule(self, at: min(retryAt, deadline))
        }
        return false
    }

    /// Removes the keys from `batch` that the primary's responses or this replica's current records decide.
    private func decideBatch(by responses: [[UInt8]: GetResponse], now: MonotonicTime) throws(RPCError) {
        var values: [ShardValue] = []
        func isDecided(_ record: RecordView, by response: GetResponse?) -> Bool {
            guard record.kind == .live, response?.wasFound != false else { return true }
            guard record.hasValue(at: now) || response?.version == record.version else { return false }
            var value = ShardValue(record, now: now)
            if let response, !record.hasValue(at: now) {
                value.ttlMillisecondsRemaining = response.ttlMillisecondsRemaining
            }
            values.append(value)
            return true
        }
        let isHosted = room.loop.withReplica(dependency.shard) { replica in
            guard let store = replica.records, replica.replicaID == dependency.replicaID else { return false }
            batch.removeAll { key in store.withRecord(key) { isDecided($0, by: responses[key]) } ?? true }
            dependency.include(replica.last)
            return true
        }
        guard isHosted else { throw .stalePage(of: dependency.shard) }
        if values.isEmpty { return }
        let bytes = values.reduce(0) { $0 + $1.key.count + $1.value.count + ContentsPageBuilder.recordOverheadBytes }
        responseBytes += bytes
        // A retry finds these values during its scan, where it can end the page earlier.
        guard responseBytes <= maxBytes else { throw node.directory.notReady(dependency.shard) }
        try overdueKeys.charge(bytes)
        addedValues += values
    }

    /// Sends a Get for each key of `batch`. The last result wakes this waiter.
    private func readBatch(at primary: String) {
        let responses = Responses(count: batch.count)
        self.responses = responses
        let timeout = UInt32(node.times.forwarding)
        for key in batch {
            let get = GetRequest(key: key, metadataOnly: true, view: View.Number.unknown)
            node.environment.forward(get, for: frame.caller, to: primary, timeoutMilliseconds: timeout) {
                [mailbox = room.mailbox, number] result in
                if responses.add(result, for: key) { mailbox.post(.wake(waiter: number)) }
            }
        }
    }

    private func finish(now: MonotonicTime, _ respond: (ActiveRequest) -> Void) {
        room.remove(self)
        room.loop.responder.resume(frame, now: now, respond)
    }
}
