import KVCore
import KVMembership
import KVReplica
import KVStorage
import KVWire

/// A follower's GetShardContents page that waits until the primary has expired the values that it leaves out (rule S6
/// of docs/internals/replication.md).
///
/// The follower reads each such key at the primary, which appends a tombstone if the value has expired there too. It
/// ignores the responses, and looks at its own records instead. If a key has a new value by then, the page gets that.
final class FollowerPage: Waiter {
    /// The most keys that are read at the primary at once.
    private static let batchCount = 128
    /// The estimated memory overhead of an overdue key, and of a request to the primary.
    private static let keyOverheadBytes = 64
    private static let requestBytes = 1024
    /// The estimated time to look up a key and to send its request, in nanoseconds.
    private static let keyNanoseconds = 1000

    private let page: EncodedPage
    private let maxBytes: Int
    /// The request's frame, without its payload.
    private let frame: NodeRequest
    private let deadline: MonotonicTime
    private unowned let gate: CommitGate
    private var dependency: Dependency
    /// The keys whose values are past this replica's deadline, but have no tombstone yet.
    private var overdueKeys: [[UInt8]]
    /// The values that have replaced overdue ones.
    private var newValues: [ShardValue] = []
    private var responseBytes: Int
    private var chargedBytes = 0
    /// When to read the last batch of `overdueKeys` at the primary.
    private var askAt = MonotonicTime.zero

    private var node: Node { room.loop.node }

    /// Defers the response to `active`. Returns nil if the caller has used up its memory for forwarded requests.
    init?(
        _ page: EncodedPage,
        from builder: ContentsPageBuilder,
        to active: ActiveRequest,
        in room: WaitingRoom,
        gate: CommitGate
    ) {
        let frame = active.request.pointee
        let node = room.loop.node
        let keyBytes = builder.overdueKeys.reduce(0) { $0 + $1.count + Self.keyOverheadBytes }
        let heldBytes = page.byteCount + keyBytes + min(builder.overdueKeys.count, Self.batchCount) * Self.requestBytes
        guard node.forwarder.hasRoom(for: heldBytes, of: frame.caller) else { return nil }
        self.page = page
        self.frame = frame
        self.gate = gate
        maxBytes = builder.maxBytes
        deadline = frame.deadline(now: active.now, longestCall: node.times.longestCall)
            .earlier(by: frame.replyMilliseconds)
        dependency = builder.dependency
        overdueKeys = builder.overdueKeys
        responseBytes = page.byteCount
        super.init(in: room)
        charge(heldBytes)
        _ = room.loop.responder.deferReply(to: frame)
        room.park(self, for: frame)
    }

    override func run(now: MonotonicTime, budget: inout Int) {
        budget -= min(overdueKeys.count, Self.batchCount) * Self.keyNanoseconds
        guard now < deadline, let unsettled = settleBatch(now: now), responseBytes <= maxBytes else {
            return finish(now: now) { room.loop.responder.fail(node.directory.notReady(dependency.shard), $0) }
        }
        if overdueKeys.isEmpty {
            let rest = GetShardContentsResponse(values: newValues)
            return finish(now: now) { gate.send(page, followedBy: rest, after: dependency, $0) }
        }
        if unsettled.isEmpty { return room.schedule(self) }
        if now >= askAt {
            // The primary's deadline may be later, or the request may be lost.
            askAt = now + node.times.heartbeat
            readAtPrimary(unsettled)
        }
        room.schedule(self, at: min(askAt, deadline))
    }

    /// Removes those keys from the last batch of `overdueKeys` that have a tombstone or a new value.
    /// - Returns: the rest of the batch, or nil if the node no longer hosts the replica.
    private func settleBatch(now: MonotonicTime) -> [[UInt8]]? {
        room.loop.withReplica(dependency.shard) { replica in
            guard let store = replica.records, replica.replicaID == dependency.replicaID else { return nil }
            let batchCount = min(overdueKeys.count, Self.batchCount)
            let unsettled = overdueKeys.suffix(batchCount).filter { key in
                store.withRecord(key) { record in
                    guard record.hasValue(at: now) else { return record.kind == .live }
                    add(ShardValue(record, now: now))
                    return false
                } ?? false
            }
            if unsettled.count < batchCount {
                dependency.include(replica.last)
                overdueKeys.replaceSubrange((overdueKeys.count - batchCount)..., with: unsettled)
                askAt = .zero
            }
            return unsettled
        }
    }

    private func add(_ value: ShardValue) {
        let bytes = value.key.count + value.value.count + ContentsPageBuilder.recordOverheadBytes
        responseBytes += bytes
        guard responseBytes <= maxBytes else { return }
        newValues.append(value)
        charge(bytes)
    }

    /// Sends a Get for each key. The response to the last one wakes this waiter.
    private func readAtPrimary(_ keys: [[UInt8]]) {
        guard let primary = node.directory.route(of: dependency.shard).primary else { return }
        let timeout = UInt32(node.times.silence)
        for (index, key) in keys.enumerated() {
            let get = GetRequest(key: key, metadataOnly: true, view: View.Number.unknown)
            node.environment.forward(get, for: frame.caller, to: primary, timeoutMilliseconds: timeout) {
                [mailbox = room.mailbox, number, isLast = index == keys.count - 1] _ in
                if isLast { mailbox.post(.wake(waiter: number)) }
            }
        }
    }

    private func charge(_ bytes: Int) {
        chargedBytes += bytes
        node.forwarder.charge(bytes, to: frame.caller)
    }

    private func finish(now: MonotonicTime, _ respond: (ActiveRequest) -> Void) {
        room.remove(self)
        charge(-chargedBytes)
        room.loop.responder.resume(frame, now: now, respond)
    }
}
