import KVCore
import KVMembership
import KVReplica
import KVShardMap
import KVStatus
import KVStorage
import Synchronization

/// Converts the deadlines that a node has loaded from its disk to its monotonic clock, before any replica uses them.
///
/// That needs the time for which the node was stopped. If no majority agrees on the time yet, the stop counts as no
/// time at all, so that nothing expires early. The absolute deadlines (see `DiskClock`) are then provisional, and are
/// corrected once a majority agrees.
final class LoadedDeadlines: Sendable {
    /// The absolute deadlines of one shard that were converted before the time was agreed.
    struct Provisional: Sendable {
        /// Identifies a converted deadline. A later write of its key has another version.
        fileprivate struct Stamp: Hashable {
            let version: Version
            let deadline: UInt64
        }

        fileprivate var stamps: Set<Stamp> = []
        /// The agreed time, if the node had been stopped for no time at all.
        fileprivate var offset: ClockOffset = 0

        func contains(_ record: RecordView) -> Bool {
            stamps.contains(Stamp(version: record.version, deadline: record.expiresAt))
        }

        /// The record's absolute deadline for the disk, or nil if its deadline is not provisional.
        func absoluteDeadline(of record: RecordView) -> UInt64? {
            contains(record) ? DiskClock.convert(record.expiresAt, by: offset, isRelative: false) : nil
        }
    }

    private struct State {
        /// The stores that await their conversion or their correction.
        var stores: [(shard: Int, records: ShardRecords, provisional: Provisional)]
        var isConverted = false
        var isCorrecting = false
        var firstAskedAt: MonotonicTime?
    }

    /// Offsets up to this many milliseconds come from reading two clocks in turn, and are not worth a pass.
    private static let roundingMilliseconds: Int64 = 2
    /// The estimated work of one slice, in nanoseconds.
    private static let sliceBudget = 300_000

    private let node: NodeContext
    private let state: Mutex<State>

    init(_ node: NodeContext, copies: [Int: KeptCopy]) {
        self.node = node
        let timed = copies.filter { $0.value.catchUp?.hasDiskDeadlines == true }.sorted { $0.key < $1.key }
        state = Mutex(State(stores: timed.map { ($0.key, $0.value.records, Provisional()) }))
    }

    /// Whether some deadlines may stay late, because the last process did not write them all by one agreed time.
    var areUncertain: Bool {
        node.log.map { $0.clock.inherited.relative != nil || !$0.clock.inherited.isUniform } ?? false
    }

    /// The shard's deadlines that await their correction, if it has any. The caller must hold no lock of a store.
    func provisional(in shard: Int) -> Provisional? {
        state.withLock { state in state.isConverted ? state.stores.first { $0.shard == shard }?.provisional : nil }
    }

    /// Whether the shard's deadlines are about to be corrected. A copy that is made now would keep the late ones.
    func isCorrecting(_ shard: Int) -> Bool {
        state.withLock { state in state.isCorrecting && state.stores.contains { $0.shard == shard } }
    }

    /// Whether a recovery should leave the first heartbeats more time to bring the other nodes' clocks.
    func awaitsClocks() -> Bool {
        state.withLock { state in
            guard !state.isConverted, !state.stores.isEmpty, node.clock.vote.agreed == nil else { return false }
            let since = state.firstAskedAt ?? node.environment.now
            state.firstAskedAt = since
            return node.environment.now < since + node.times.silence
        }
    }

    /// Converts the deadlines as soon as the time is agreed, and keeps the disk's clock at that time.
    /// - Parameter isNeeded: whether a replica is about to begin, so that the conversion cannot wait.
    func update(in replicas: LocalReplicas, isNeeded: Bool = false) {
        guard let disk = node.log?.clock else { return }
        let beginsCorrection = state.withLock { state in
            let vote = node.clock.vote
            let now = node.environment.now
            if state.isConverted {
                disk.follow(vote.agreed, now: now)
            } else if isNeeded || vote.agreed != nil {
                // A checkpoint must see the deadlines and the disk's clock change together.
                replicas.withStores {
                    convert(&state, by: vote, starting: disk, in: replicas)
                    disk.follow(vote.agreed, now: now)
                }
            }
            return vote.agreed != nil && !state.stores.isEmpty && !exchange(&state.isCorrecting, with: true)
        }
        if beginsCorrection { correct(in: replicas, from: .start) }
    }

    private func convert(_ state: inout State, by vote: ClockVote, starting disk: DiskClock, in replicas: LocalReplicas)
    {
        let inherited = state.stores.isEmpty ? nil : disk.inherited
        let jump = disk.inherited.jump
        var offset = vote.agreed?.lowerBound ?? vote.estimate
        if let last = inherited?.absolute {
            offset = vote.agreed == nil ? last : max(last, offset - jump)
        }
        let relative = inherited?.relative
        let isProvisional = vote.agreed == nil
        for index in state.stores.indices
        where isProvisional || relative != nil || abs(offset) > Self.roundingMilliseconds {
            var cursor = ScanCursor?.some(.start)
            var provisional = Provisional(offset: offset + jump)
            func converted(_ old: RecordView) -> UInt64 {
                if let relative, DiskClock.isRelative(old.expiresAt) { return Self.shift(old, by: -relative) }
                let deadline = Self.shift(old, by: -offset)
                if isProvisional { provisional.stamps.insert(.init(version: old.version, deadline: deadline)) }
                return deadline
            }
            let (shard, records, _) = state.stores[index]
            while let start = cursor {
                cursor = replicas.withReplica(shard) {
                    $0.correctDeadlines(of: records, from: start, budget: Self.sliceBudget, to: converted)
                }
            }
            state.stores[index].provisional = provisional
        }
        state.stores.removeAll { $0.provisional.stamps.isEmpty }
        state.isConverted = true
        let hasAbsolute = isProvisional ? !state.stores.isEmpty : inherited != nil
        disk.start(absolute: hasAbsolute ? offset : nil, relative: relative ?? (isProvisional ? offset : nil))
    }

    /// Corrects the provisional deadlines by the agreed time, in slices. It runs on a timer, so it waits for no disk.
    /// - Parameter cursor: where it continues in the last of the stores.
    private func correct(in replicas: LocalReplicas, from cursor: ScanCursor) {
        node.environment.after(milliseconds: 1) { [self] in
            let next = state.withLock { state -> ScanCursor? in
                guard let (shard, records, provisional) = state.stores.last, let agreed = node.clock.vote.agreed else {
                    return nil
                }
                let stopped = max(0, agreed.lowerBound - provisional.offset)
                let next = replicas.withStores {
                    replicas.withReplica(shard) { replica in
                        replica.correctDeadlines(of: records, from: cursor, budget: Self.sliceBudget) {
                            provisional.contains($0) ? Self.shift($0, by: -stopped) : nil
                        }
                    }
                }
                if next == nil { state.stores.removeLast() }
                return next ?? .start
            }
            if let next { correct(in: replicas, from: next) }
        }
    }

    var problem: Problem? {
        let isWaiting = state.withLock { $0.isConverted && !$0.stores.isEmpty }
        return isWaiting && node.clock.vote.agreed == nil ? .deadlinesAwaitClocks(at: node.name) : nil
    }

    private static func shift(_ record: RecordView, by milliseconds: Int64) -> UInt64 {
        min(TimeToLive.latest, UInt64(max(1, Int64(min(record.expiresAt, TimeToLive.latest)) + milliseconds)))
    }
}
