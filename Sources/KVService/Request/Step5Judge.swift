import KVCore
import KVLog
import KVStorage
import KVWire
import Synchronization

/// Decides a write that is not the usual one: it has a condition, is a retry, or meets a newer record (R4).
extension NodeHandler {
    enum Judgement {
        case store(Version)
        /// The very record is in place: this is a retry.
        /// - Parameter pending: that record, where others may not have it, or the disks that the write asks for.
        case isStored(pending: Record?)
        /// A record is in place that came after the call of this write began: the write is overwritten.
        /// - Parameter pending: that record, where others may not have it.
        case overwritten(pending: Record?)
        /// A greater version is in place.
        /// - Parameter pending: its record, where others may not have it, or the disks that the write asks for.
        case superseded(Version, pending: Record?)
        /// The condition fails, because of this version; `.none` = the key has no value.
        case failed(Version)
        /// The condition fails by a record that others may not have: they are told of it first.
        case unclear
        /// The answer needs a large record in the log once more, and the disk or a replica is behind.
        case overloaded
    }

    /// The stripe is locked.
    @inline(__always)
    func judge(
        _ mutation: UnsafePointer<MutationView>,
        at target: UnsafePointer<Target>,
        isAlone: Bool,
        now: UInt64
    ) -> Judgement {
        let version = mutation.pointee.version
        let hasCondition = !mutation.pointee.condition.isNone
        let current = target.pointee.stripe.find(mutation.pointee.key, hash: target.pointee.hash)
        if let current, current.version == version, !version.isNone {
            guard mayLogAgain(current, for: mutation) else { return .overloaded }
            return .isStored(pending: pending(current, for: mutation, isAlone: isAlone, now: now))
        }
        if hasCondition, let failure = failure(of: mutation, current, of: target, isAlone: isAlone, now: now) {
            return failure
        }
        var greatest = current?.version ?? .none
        if current == nil {
            // R11: a key without a record may have been deleted with this time.
            greatest = Version(time: droppedTime(at: target), writer: 0)
        }
        if version.isNone || ignoresVersions {
            return .store(stamper.stamp(now: now, above: greatest, isConditional: hasCondition))
        }
        if version > greatest { return .store(version) }
        guard let current else { return .superseded(greatest, pending: nil) }
        guard mayLogAgain(current, for: mutation) else { return .overloaded }
        let pending = pending(current, for: mutation, isAlone: isAlone, now: now)
        let cameLater = isNewer(current.version, thanCallOf: mutation, of: target.pointee.shard, now: now)
        return cameLater ? .overwritten(pending: pending) : .superseded(greatest, pending: pending)
    }

    /// Small requests must not fill the log's buffer with large records: it would drop those of others. Nor may they
    /// send many of them to the replicas again.
    private func mayLogAgain(_ current: RecordView, for mutation: UnsafePointer<MutationView>) -> Bool {
        guard current.value.count > Node.smallValueBytes, isDurable(mutation), let log = node.log else { return true }
        let isCrowded = !current.isPending && node.broadcastBytes.load(ordering: .relaxed) > 4 * Node.bulkBytes
        return !isCrowded && !log.records.isBusy
    }

    /// A copy of the record in place, if the write's answer has to wait for it.
    private func pending(
        _ current: RecordView,
        for mutation: UnsafePointer<MutationView>,
        isAlone: Bool,
        now: UInt64
    ) -> Record? {
        guard isDurable(mutation) || !isAlone && current.isPending else { return nil }
        progress.pointee.lateBytes += current.value.count
        return node.copy(current, now: now)
    }

    @inline(never)
    func noteRetry(at target: UnsafePointer<Target>) {
        let store = Unmanaged<ShardStore>.fromOpaque(UnsafeRawPointer(bitPattern: target.pointee.store)!)
        store._withUnsafeGuaranteedRef { node.delayReign(of: target.pointee.shard, $0) }
    }

    /// R4: whether a record certainly came after the call of this write began, and did not depend on what it replaced.
    /// Then the write took effect before that record, or takes effect just before it now.
    private func isNewer(
        _ version: Version,
        thanCallOf mutation: UnsafePointer<MutationView>,
        of shard: Int,
        now: UInt64
    ) -> Bool {
        let elapsed = UInt64(mutation.pointee.inDoubtMilliseconds)
        guard elapsed > 0, mutation.pointee.condition.isNone, !version.isConditional, !isDurable(mutation) else {
            return false
        }
        if node.ablations.contains(.reign) { return true }
        let reign = node.reign(of: shard)
        // The client's clock may run faster, and counts whole milliseconds.
        return version.time > reign.newestTime && reign.began + elapsed > now + elapsed / 16 + 2
    }

    /// Of the tombstones of the target's shard that went.
    @inline(__always)
    func droppedTime(at target: UnsafePointer<Target>) -> UInt64 {
        let store = Unmanaged<ShardStore>.fromOpaque(UnsafeRawPointer(bitPattern: target.pointee.store)!)
        return store._withUnsafeGuaranteedRef { $0.droppedTime }
    }

    func raiseDroppedTime(at target: UnsafePointer<Target>, to time: UInt64) {
        let store = Unmanaged<ShardStore>.fromOpaque(UnsafeRawPointer(bitPattern: target.pointee.store)!)
        store._withUnsafeGuaranteedRef { $0.raiseDroppedTime(to: time) }
    }

    @inline(never)
    private func failure(
        of mutation: UnsafePointer<MutationView>,
        _ current: RecordView?,
        of target: UnsafePointer<Target>,
        isAlone: Bool,
        now: UInt64
    ) -> Judgement? {
        let record = current.map { Record($0, withValue: false, now: now) }
        if mutation.pointee.condition.holds(for: record) { return nil }
        let isKnown = record.map { $0.isCommitted && $0.kind != .expired } ?? true
        guard isAlone || isKnown && now < node.table.readsUntil(target.pointee.shard) else {
            return .unclear
        }
        return .failed(record?.kind == .live ? record?.version ?? .none : .none)
    }
}

extension WriteCondition {
    /// - Parameter record: what is in place, expired if its time is over.
    func holds(for record: Record?) -> Bool {
        let isPresent = record?.kind == .live
        if isAbsent && isPresent { return false }
        return version.isNone || isPresent && record?.version == version
    }
}
