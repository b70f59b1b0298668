import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVWire

/// Fetches, for a new primary, the entries that one other replica has and the primary lacks (rule S7 of
/// docs/internals/replication.md).
///
/// Entries are the writes in the shard's replication log, and a replica's tail consists of its unreplicated entries,
/// which other replicas may lack. A view is a numbered list of the shard's replicas.
struct TailGatherer: Sendable {
    private let handle: ReplicaHandle
    private let source: String
    private let view: UInt64
    /// Reports the result to the coordinator.
    private let step: @Sendable (ReplicationInput) -> Void

    init(
        _ handle: ReplicaHandle,
        from source: String,
        view: UInt64,
        step: @escaping @Sendable (ReplicationInput) -> Void
    ) {
        self.handle = handle
        self.source = source
        self.view = view
        self.step = step
    }

    /// Requests entries until the source has no more. A response is ignored if the view has changed, or if this replica
    /// has already started to order writes.
    ///
    /// After an attempt without a response, the source gets the time of a bulk transfer. Two attempts share it, because
    /// the shard's writes would otherwise wait all that time for one that is lost.
    /// - Parameter unanswered: the number of attempts in a row that have got no response.
    func fetch(unanswered: Int = 0) {
        let (after, entry) = handle.replicas.withReplica(handle.shard) { ($0.last, $0.replicaState?.viewEntry) }
        // Send the new view along. The source adopts it before responding, and from then on rejects the old primary's
        // entries.
        let request = GatherRequest(
            shard: handle.shard,
            view: view,
            after: after,
            views: entry.map { [$0] } ?? []
        )
        let timeout = unanswered == 0 ? handle.node.times.silence : handle.node.times.bulk / 2
        handle.node.environment.send(request, to: source, timeoutMilliseconds: UInt32(timeout)) { result in
            guard case .success(let response) = result else {
                guard case .failure(let error) = result, error.reason == .indeterminate else {
                    return end(isDone: false)
                }
                guard unanswered == 2 else { return fetch(unanswered: unanswered + 1) }
                // Report a source that keeps timing out, so that it is dropped even if it answers heartbeats (R8).
                if error.code == .deadlineExceeded, handle.replicas.withReplica(handle.shard, { $0.view == view }) {
                    RareBranch.gatherTimesOut.reach()
                    step(.unanswered(node: source))
                }
                return end(isDone: false)
            }
            let now = handle.node.environment.now
            let isTaken = handle.replicas.withReplica(handle.shard) { replica in
                guard replica.replicaID == handle.replicaID, replica.view == view, !replica.role.isPrimary
                else { return false }
                return response.entries.withUnsafeBytes { entries in
                    guard ReplicationEntry.check(entries) else { return false }
                    replica.extend(entries, shift: DeadlineConverter(theirs: response.now, ours: now), now: now)
                    if replica.last > after { RareBranch.entriesGathered.reach() }
                    return entries.isEmpty || replica.last > after
                }
            }
            if isTaken, !response.entries.isEmpty { fetch() } else { end(isDone: isTaken) }
        }
    }

    private func end(isDone: Bool) { step(.gathered(shard: handle.shard, view: view, node: source, isDone: isDone)) }
}
