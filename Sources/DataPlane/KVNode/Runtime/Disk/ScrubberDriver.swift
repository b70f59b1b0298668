import KVCore
import KVDiskLog
import KVMembership
import KVReplica
import KVStatus
import Synchronization

/// Runs the write-ahead log's scrubber, and tells the operator about damaged files. The next checkpoint repairs them
/// from memory.
final class ScrubberDriver: Sendable {
    /// For how long the status still mentions damage that is repaired.
    private static let noticeMilliseconds: UInt64 = 86_400_000

    private let node: NodeContext
    /// The number of faults so far, and when the newest was found.
    private let seen: Mutex<(count: Int, at: MonotonicTime)>

    init(_ node: NodeContext) {
        self.node = node
        seen = Mutex((node.log?.records.damage.count ?? 0, node.environment.now))
    }

    /// Verifies the part of the files that is due. It blocks on the disk.
    func scrub() {
        guard let records = node.log?.records else { return }
        let now = node.environment.now
        records.scrub(now: now.milliseconds)
        let damage = records.damage
        guard let fault = damage.newest, damage.count > seen.withLock({ $0.count }) else { return }
        seen.withLock { $0 = (damage.count, now) }
        node.report(.diskDamaged("\(fault)"))
    }

    var problem: Problem? {
        guard let damage = node.log?.records.damage, let fault = damage.newest else { return nil }
        if damage.isRepaired, node.environment.now > seen.withLock({ $0.at }) + Self.noticeMilliseconds { return nil }
        return .diskDamaged(at: node.name, "\(fault)", isRepaired: damage.isRepaired)
    }
}
