import KVCore
import KVMembership
import KVSharding
import KVStatus
import KVStorage
import Synchronization

/// Converts the deadlines that a node has loaded from its disk to its monotonic clock, before any replica uses them.
///
/// That needs the time for which the node was stopped. If no majority agrees on the time yet, the stop counts as no
/// time at all, so that nothing expires early. The deadlines are corrected once a majority agrees.
final class LoadedDeadlines: Sendable {
    /// Identifies a converted deadline. A later write of its key has another version.
    private struct Stamp: Hashable {
        let version: Version
        let deadline: UInt64
    }

    private struct State {
        /// The stores that await their conversion or their correction.
        var stores: [(shard: Int, store: ShardStore, stamps: Set<Stamp>)]
        /// The offset of the conversion, or nil before it.
        var offset: ClockOffset?
        /// Where the correction continues in the last of the stores.
        var cursor = ScanCursor.start
        var firstAskedAt: MonotonicTime?
    }

    /// Offsets up to this many milliseconds come from reading two clocks in turn, and are not worth a pass.
    private static let roundingMilliseconds: Int64 = 2
    /// The estimated work of one slice, in nanoseconds.
    private static let sliceBudget = 50_000

    private let node: NodeContext
    private let state: Mutex<State>

    init(_ node: NodeContext, copies: [Int: KeptCopy]) {
        self.node = node
        let timed = copies.filter(\.value.mark.hasDiskDeadlines).sorted { $0.key < $1.key }
        state = Mutex(State(stores: timed.map { ($0.key, $0.value.store, []) }))
    }

    /// Whether the deadlines may stay late, because the last process did not write them by the agreed time.
    var areUncertain: Bool { node.log?.clock.inherited?.wasAgreed == false }

    /// Whether a recovery should leave the first heartbeats more time to bring the other nodes' clocks.
    func awaitsClocks() -> Bool {
        state.withLock { state in
            guard state.offset == nil, !state.stores.isEmpty, node.clock.vote.agreed == nil else { return false }
            let since = state.firstAskedAt ?? node.environment.now
            state.firstAskedAt = since
            return node.environment.now < since + node.times.silence
        }
    }

    /// Converts the deadlines as soon as the time is agreed, and keeps the disk's clock at that time.
    /// - Parameter isNeeded: whether a replica is about to begin, so that the conversion cannot wait.
    func update(in replicas: LocalReplicas, isNeeded: Bool = false) {
        guard let disk = node.log?.clock else { return }
        state.withLock { state in
            let vote = node.clock.vote
            if state.offset == nil, isNeeded || vote.agreed != nil {
                // A checkpoint must see the deadlines and the disk's clock change together.
                replicas.withStores { disk.start(convert(&state, by: vote, after: disk.inherited?.offset)) }
            }
            disk.follow(state.stores.isEmpty ? vote.agreed?.upperBound : nil, now: node.environment.now)
        }
    }

    /// Returns the offset that it has used.
    private func convert(_ state: inout State, by vote: ClockVote, after inherited: ClockOffset?) -> ClockOffset {
        var offset = vote.agreed?.lowerBound ?? vote.estimate
        if let inherited, !state.stores.isEmpty {
            offset = vote.agreed == nil || areUncertain ? inherited : max(inherited, offset)
        }
        let isProvisional = vote.agreed == nil && !areUncertain
        for index in state.stores.indices where isProvisional || abs(offset) > Self.roundingMilliseconds {
            var (cursor, stamps) = (ScanCursor?.some(.start), Set<Stamp>())
            while let start = cursor {
                cursor = change(state.stores[index].store, from: start) { old in
                    let deadline = Self.shift(old.deadline, by: -offset)
                    if isProvisional { stamps.insert(Stamp(version: old.version, deadline: deadline)) }
                    return deadline
                }
            }
            state.stores[index].stamps = stamps
        }
        state.stores.removeAll { $0.stamps.isEmpty }
        state.offset = offset
        return offset
    }

    /// Corrects a slice of the deadlines that were converted before the time was agreed.
    /// - Returns: whether there was any to correct.
    func correctSlice(in replicas: LocalReplicas) -> Bool {
        state.withLock { state in
            guard let offset = state.offset, let (shard, store, stamps) = state.stores.last,
                let agreed = node.clock.vote.agreed
            else { return false }
            let (stopped, start) = (max(0, agreed.lowerBound - offset), state.cursor)
            let next = replicas.withStores {
                replicas.withStream(shard) { _ in
                    change(store, from: start) { stamps.contains($0) ? Self.shift($0.deadline, by: -stopped) : nil }
                }
            }
            state.cursor = next ?? .start
            if next == nil { state.stores.removeLast() }
            return true
        }
    }

    var problem: Problem? {
        let isWaiting = state.withLock { $0.offset != nil && !$0.stores.isEmpty }
        return isWaiting && node.clock.vote.agreed == nil ? .deadlinesAwaitClocks(at: node.name) : nil
    }

    /// Replaces the deadlines in one slice of a store, and returns where the next slice starts.
    private func change(_ store: ShardStore, from cursor: ScanCursor, to next: (Stamp) -> UInt64?) -> ScanCursor? {
        if store.isRetired.load(ordering: .sequentiallyConsistent) { return nil }
        var changes: [(key: [UInt8], version: Version, deadline: UInt64)] = []
        let end = store.scan(from: cursor, maxBytes: .max, budget: Self.sliceBudget) { record in
            if record.expiresAt != 0, let deadline = next(Stamp(version: record.version, deadline: record.expiresAt)) {
                changes.append((Array(record.key), record.version, deadline))
            }
            return false
        }
        for (key, version, deadline) in changes {
            key.withUnsafeBytes { key in
                let place = KeyPlace(key, node.pool)
                let stripe = store.stripe(place.hash)
                stripe.lock()
                stripe.renew(
                    key,
                    hash: place.hash,
                    fingerprint: place.fingerprint,
                    from: version,
                    to: version,
                    expiresAt: deadline
                )
                stripe.unlock()
            }
        }
        return end
    }

    private static func shift(_ deadline: UInt64, by milliseconds: Int64) -> UInt64 {
        min(TimeToLive.latest, UInt64(max(1, Int64(min(deadline, TimeToLive.latest)) + milliseconds)))
    }
}
