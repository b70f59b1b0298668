import KVCluster
import KVCore
import KVMembership
import KVWire

/// Fetches, for a new primary, the entries that one other replica has and the primary lacks (rule S7 of
/// docs/replication.md).
///
/// Entries are the writes in the shard's replication log, and a replica's tail consists of its undelivered entries,
/// which other replicas may lack. A view is a numbered list of the shard's replicas.
struct TailGatherer: Sendable {
    private let replica: ReplicaHandle
    private let source: String
    private let view: UInt64
    /// Reports the result to the coordinator.
    private let step: @Sendable (ReplicationInput) -> Void

    init(
        _ replica: ReplicaHandle,
        from source: String,
        view: UInt64,
        step: @escaping @Sendable (ReplicationInput) -> Void
    ) {
        self.replica = replica
        self.source = source
        self.view = view
        self.step = step
    }

    /// Requests entries until the source has no more. A response is ignored if the view has changed, or if this replica
    /// has already started to order writes.
    /// - Parameter isLarge: use the longer timeout for bulk transfers. It is set after an attempt got no response.
    func fetch(isLarge: Bool = false) {
        let (after, entry) = replica.replicas.withStream(replica.shard) { ($0.last, $0.replicaState?.viewEntry) }
        // Send the new view along. The source adopts it before responding, and from then on rejects the old primary's
        // entries.
        let request = GatherRequest(
            shard: replica.shard,
            view: view,
            after: after,
            views: entry.map { [$0] } ?? []
        )
        let timeout = isLarge ? replica.node.times.bulk : replica.node.times.silence
        replica.node.environment.send(request, to: source, timeoutMilliseconds: UInt32(timeout)) { result in
            guard case .success(let response) = result else {
                guard case .failure(let error) = result, error.reason == .indeterminate else {
                    return end(isDone: false)
                }
                guard isLarge else { return fetch(isLarge: true) }
                // Report a source that keeps timing out, so that it is dropped even if it answers heartbeats (R8).
                if error.code == .deadlineExceeded, replica.replicas.withStream(replica.shard, { $0.view == view }) {
                    RareBranch.gatherTimesOut.reach()
                    step(.unanswered(node: source))
                }
                return end(isDone: false)
            }
            let context = replica.node.streamContext
            let isTaken = replica.replicas.withStream(replica.shard) { stream in
                guard stream.generation == replica.generation, stream.view == view, !stream.role.isPrimary
                else { return false }
                return response.entries.withUnsafeBytes { entries in
                    guard StreamEntry.check(entries) else { return false }
                    stream.extend(entries, shift: ClockShift(theirs: response.now, ours: context.now), context)
                    if stream.last > after { RareBranch.entriesGathered.reach() }
                    return entries.isEmpty || stream.last > after
                }
            }
            if isTaken, !response.entries.isEmpty { fetch() } else { end(isDone: isTaken) }
        }
    }

    private func end(isDone: Bool) { step(.gathered(shard: replica.shard, view: view, node: source, isDone: isDone)) }
}
