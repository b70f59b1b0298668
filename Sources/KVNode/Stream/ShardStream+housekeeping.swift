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
}

extension ShardStream {
    /// The tombstones up to this version have been committed for some seconds. A joining replica removes none, because
    /// its pages may be older than they are (S8).
    var removableTombstones: Version {
        role.isMember || !keeps(.joinerTombstones) ? housekeeping.commits.older : .none
    }

    /// The view's count of entries is half used up.
    var needsNewView: Bool { role.isPrimary && last.view == view && last.count > .max / 2 }

    /// Called once a `Housekeeping.period`.
    mutating func runHousekeeping(_ context: StreamContext) {
        housekeeping.commits = (commit, housekeeping.commits.newer)
        tail.trim()
        calls.forgetLargeResponses { [settings] lane, began, _ in settings.lanes.isOver(lane: lane, began: began) }
        snapshots.removeAll { context.now > $0.readAt + ShardSnapshot.idleMilliseconds }
        guard role.isPrimary else { return }
        if let sample = housekeeping.calls {
            // Forgetting is safe at any time. It only leaves the callers of older calls in doubt.
            let isCrowded = settings.callBytes.load(ordering: .relaxed) > settings.maxCallBytes / 2
            let retention = isCrowded ? Housekeeping.period : CallTimes.retention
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
