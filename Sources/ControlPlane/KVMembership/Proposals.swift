import KVCore
import KVMetadata
import KVRegistry
import KVShardMap

/// Tracks the views (replica lists of shards) that a node has proposed to the registry by compare-and-set, until their
/// outcome is known.
///
/// One batch is in flight at a time. A proposal whose response was lost stays *in doubt* until the shard's next view is
/// known. Meanwhile this node holds no lease if the proposal drops its own replica (rule P4 of
/// docs/internals/replication.md).
struct Proposals: Sendable {
    /// What has become of a proposal.
    enum Outcome {
        case written(ShardView, RegistryEntry)
        /// The compare-and-set failed. The payload is the key's current entry, or nil if the key does not exist.
        case conflict(RegistryEntry?)
        case failed
    }

    private struct Proposal {
        let shard: Int
        let view: ShardView
        let change: RegistryChange
    }

    /// The pause after a failure of the registry.
    private static let retryMilliseconds: UInt64 = 100

    private var batch: [Proposal] = []
    private var inFlight: Set<Int> = []
    private var inDoubt: Set<Int> = []
    /// The shards that this node leaves by a proposal in flight or in doubt.
    private var resigning: Set<Int> = []
    private var retryAt = MonotonicTime.zero
    /// Whether the registry request for the last batch failed.
    private(set) var hasFailed = false

    var isBusy: Bool { !batch.isEmpty }

    func isPausing(at now: MonotonicTime) -> Bool { now < retryAt }

    func isInFlight(_ shard: Int) -> Bool { inFlight.contains(shard) }

    func isInDoubt(_ shard: Int) -> Bool { inDoubt.contains(shard) }

    func isResigning(from shard: Int) -> Bool { resigning.contains(shard) }

    /// Adds a proposal to the next batch.
    /// - Parameters:
    ///   - revision: the revision of the registry entry that the proposal replaces.
    ///   - resigns: whether this node leaves the shard, and so must hold no lease until the outcome is known.
    /// - Returns: the change to send.
    mutating func add(_ view: ShardView, of shard: Int, replacing revision: UInt64, resigns: Bool)
        -> RegistryChange
    {
        precondition(!isInFlight(shard), "a shard has one proposal under way")
        let change = RegistryChange(key: Self.key(of: shard), expected: revision, value: view.json)
        batch.append(Proposal(shard: shard, view: view, change: change))
        inFlight.insert(shard)
        if resigns { resigning.insert(shard) }
        return change
    }

    /// Records the registry's response to the batch in flight, and returns the outcome for each shard. The outcomes may
    /// come in several slices, in their order.
    mutating func end(_ result: Result<[RegistryOutcome], RegistryError>, now: MonotonicTime) -> [(Int, Outcome)] {
        let sent = Array(batch.prefix((try? result.get().count) ?? batch.count))
        batch.removeFirst(sent.count)
        for proposal in sent { inFlight.remove(proposal.shard) }
        switch result {
        case .success(let outcomes):
            precondition(outcomes.count == sent.count, "the registry answers only the changes that it got")
            hasFailed = false
            return zip(sent, outcomes).map { proposal, outcome in
                switch outcome {
                case .written(let revision):
                    let entry = RegistryEntry(
                        key: proposal.change.key,
                        value: proposal.change.value,
                        revision: revision
                    )
                    return (proposal.shard, .written(proposal.view, entry))
                case .conflict(let entry):
                    resigning.remove(proposal.shard)
                    return (proposal.shard, .conflict(entry))
                }
            }
        case .failure(let error):
            hasFailed = true
            retryAt = now + Self.retryMilliseconds
            return sent.map { proposal in
                if error.isInDoubt { inDoubt.insert(proposal.shard) }
                // This proposal failed, but keep withholding the lease if it or an earlier one is in doubt, and so may
                // have been written.
                if !isInDoubt(proposal.shard) { resigning.remove(proposal.shard) }
                return (proposal.shard, .failed)
            }
        }
    }

    /// Forgets a shard's proposals once it has a newer view, because their compare-and-set can no longer succeed.
    mutating func viewChanged(_ shard: Int) {
        inDoubt.remove(shard)
        resigning.remove(shard)
    }

    /// The registry's key of a shard's view.
    static func key(of shard: Int) -> String { "shard/\(shard)" }

    /// The shard whose view has this key, or nil for any other key.
    static func shard(ofKey key: String) -> Int? {
        key.utf8.starts(with: "shard/".utf8) ? Int(Substring(key.utf8.dropFirst(6))) : nil
    }
}
