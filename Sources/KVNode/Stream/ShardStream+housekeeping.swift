import KVCore
import KVMembership
import Synchronization

/// What a replica remembers of earlier moments, to know what it may forget.
struct Housekeeping {
    /// The primary's call table at one moment.
    struct CallSample {
        let at: MonotonicTime
        let newestBegan: UInt64
        let last: Version
    }

    /// Between two looks at a shard, in milliseconds.
    static let period: UInt64 = 5000

    var calls: CallSample?
    /// The commit at the last look, and at the one before.
    var commits = (newer: Version.none, older: Version.none)
    /// The newest entry at the last look.
    var last = Version.none
    /// L1: until when a Lock with a call id may wait in a queue. The call table has it only afterwards.
    var lockWaitsUntil = MonotonicTime.zero
    /// W1: the versions after which watchers' passes need all tombstones, and when each was first and last seen.
    private(set) var passes: [Version: ClosedRange<MonotonicTime>] = [:]

    private static let maxPasses = 64
    private static let longestPass: UInt64 = 3_600_000

    mutating func notePass(after version: Version, now: MonotonicTime) {
        guard passes[version] != nil || passes.count < Self.maxPasses else { return }
        passes[version] = min(now, passes[version]?.lowerBound ?? now)...now
    }

    mutating func forgetPasses(now: MonotonicTime) {
        passes = passes.filter { now < $1.upperBound + Sweeper.tombstoneRetentionMilliseconds }
    }

    /// The newest tombstone that no pass needs. A pass that takes over an hour does not count.
    var unneededTombstones: Version {
        passes.reduce(commits.older) { least, pass in
            pass.value.upperBound < pass.value.lowerBound + Self.longestPass ? min(least, pass.key) : least
        }
    }
}

extension ShardStream {
    /// The tombstones up to this version may go (R11). A joining replica removes none, because
    /// its pages may be older than they are (S8).
    var removableTombstones: Version {
        guard role.isMember || !keeps(.joinerTombstones) else { return .none }
        return settings.budget.hasCrowdedTombstones ? commit : housekeeping.unneededTombstones
    }

    /// The view's count of entries is half used up.
    var needsNewView: Bool { role.isPrimary && last.view == view && last.count > .max / 2 }

    /// Called once a `Housekeeping.period`.
    mutating func runHousekeeping(_ context: StreamContext) {
        housekeeping.commits = (commit, housekeeping.commits.newer)
        tail.trim()
        calls.moveCount = 0
        calls.forgetLargeResponses { [settings] lane, began, _ in settings.lanes.isOver(lane: lane, began: began) }
        snapshots.removeAll { context.now > $0.readAt + ShardSnapshot.idleMilliseconds }
        housekeeping.forgetPasses(now: context.now)
        let earlier = exchange(&housekeeping.last, with: last)
        guard role.isPrimary else { return }
        // Forgetting is safe at any time. It only leaves the callers of older calls in doubt.
        if settings.budget.forgetsCallsEarly, earlier <= acknowledged, hasRoom {
            let hasWaiters = context.now < housekeeping.lockWaitsUntil + Housekeeping.period
            let age = Housekeeping.period + (hasWaiters ? LockWaiter.longestWait : 0)
            let floor = min(calls.newestBegan, settings.wall(at: context.now).earlier(by: age).milliseconds)
            if floor > calls.floor { append(floor: floor, context) }
        }
        if let sample = housekeeping.calls {
            let retention = CallTimes.retention
            // While the shard hangs, its clients still wait for these calls.
            guard context.now >= sample.at + retention, sample.last <= acknowledged, hasRoom else { return }
            // S5. A client whose clock is ahead must not lift the floor above the calls of the others.
            let wall = settings.wall(at: context.now)
            let floor = min(sample.newestBegan, wall.earlier(by: retention).milliseconds)
            if floor > calls.floor { append(floor: floor, context) }
        }
        housekeeping.calls =
            calls.newestBegan == 0 ? nil : .init(at: context.now, newestBegan: calls.newestBegan, last: last)
    }
}
