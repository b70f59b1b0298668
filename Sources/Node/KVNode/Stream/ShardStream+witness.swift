import CKeyValueProto
import KVCore
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// The Sets that replicating clients have sent directly to this replica. The replica acts as their witness: it keeps
/// them until the primary's stream of writes delivers them (rule S10 of docs/replication.md; CURP, NSDI 2019).
struct WitnessedSets {
    struct Witnessed {
        let request: SetRequest
        let hash: UInt64
        let takenAt: MonotonicTime
        /// When the replica forwards the Set to the primary, if the stream has not delivered it by then.
        var passAt: MonotonicTime

        var bytes: Int { request.key.count + request.value.count }
    }

    /// The maximum number of Sets. It is small because reads search them linearly.
    static let maxCount = 128
    /// How long to wait for the stream to deliver a Set before forwarding it to the primary.
    static let waitMilliseconds: UInt64 = 20

    var sets: [Witnessed] = []

    var isEmpty: Bool { sets.isEmpty }

    @inline(__always)
    var bytes: Int { sets.isEmpty ? 0 : sets.reduce(0) { $0 + $1.bytes } }

    func set(of key: UnsafeRawBufferPointer, hash: UInt64) -> Witnessed? {
        sets.first { $0.hash == hash && $0.request.key.elementsEqual(key) }
    }
}

extension ShardStream {
    /// Keeps a replicating client's Set on a replica other than the primary (S10). Returns false if the replica
    /// declines it.
    /// - Parameter level: the durability level that the client asked for. Whichever primary executes the Set gives it
    ///   that level.
    mutating func witness(
        _ set: UnsafePointer<Kv__SetRequest>,
        hash: UInt64,
        as write: Write,
        level: DurabilityLevel,
        view named: UInt64,
        _ context: StreamContext
    ) -> Bool {
        let (key, value) = (set.pointee.key.view, set.pointee.value.view)
        // Accept the Set only if the replica has applied an entry of its current view (replica list). Before that, it
        // could accept a call id that the primary, after a recovery, rejects as too old.
        guard named == view && last.view == view || !keeps(.witnessView), replicaState?.isFirstMember == false,
            !opening.isNone,
            refusal(of: write, context) == nil,
            !role.isFull || store?.liveRecord(key, hash: hash)?.value.count ?? -1 >= value.count
        else { return false }
        switch calls.find(write.call, digest: write.digest) {
        case .known: return true
        case .tooOld, .reused: return false
        case .new: break
        }
        if keeps(.witnessConflict), witnessed.set(of: key, hash: hash) != nil { return false }
        let bytes = witnessed.bytes + key.count + value.count
        guard witnessed.sets.count < WitnessedSets.maxCount, settings.budget.admits(shardBytes: bytes) else {
            return false
        }
        let request = SetRequest(
            key: Array(key),
            value: Array(value),
            ttlMilliseconds: set.pointee.ttl_ms,
            view: view,
            call: write.call,
            durability: level
        )
        let passAt = context.now + WitnessedSets.waitMilliseconds
        witnessed.sets.append(.init(request: request, hash: hash, takenAt: context.now, passAt: passAt))
        gate.pointee.hasWitnessed.store(true, ordering: .sequentiallyConsistent)
        return true
    }

    /// Whether the primary has an uncommitted write of the key. It then declines a direct Set, because the other
    /// replicas may lack that write and could not order the two (S10).
    func awaitsWrite(of key: UnsafeRawBufferPointer, hash: UInt64) -> Bool {
        commit < last && store?.version(of: key, hash: hash) ?? .none > commit && keeps(.witnessConflict)
    }

    /// Drops the witnessed Sets that this replica has applied, or whose call ids have expired (S11).
    mutating func releaseWitnessed() {
        var sets = exchange(&witnessed.sets, with: [])
        sets.removeAll { !calls.find($0.request.call).isNew }
        witnessed.sets = sets
        if sets.isEmpty { gate.pointee.hasWitnessed.store(false, ordering: .releasing) }
    }

    /// Returns the Sets to forward to the primary because the stream has not delivered them in time, each client's in
    /// order (S11). They are due again at `retryAt`.
    mutating func overdueSets(now: MonotonicTime, retryAt: MonotonicTime) -> [SetRequest] {
        guard keeps(.witnessPasses) else { return [] }
        var overdue: [SetRequest] = []
        for index in witnessed.sets.indices where witnessed.sets[index].passAt <= now {
            witnessed.sets[index].passAt = retryAt
            overdue.append(witnessed.sets[index].request)
        }
        if !keeps(.witnessKeeps) {
            witnessed.sets.removeAll { $0.passAt == retryAt }
            releaseWitnessed()
        }
        return overdue.sorted { $0.call.number < $1.call.number }
    }

    /// Restores the witnessed Sets of an old copy from which the shard is recovered (S13).
    /// - Parameter position: the copy's last version. A copy that was catching up also has later records, which the
    ///   Sets must not overwrite.
    mutating func witnessAgain(_ sets: [KeptSet], after position: Version, _ context: StreamContext) {
        for set in sets {
            let hash = set.request.key.withUnsafeBytes { settings.pool.hash($0) }
            let stored = set.request.key.withUnsafeBytes { store?.version(of: $0, hash: hash) }
            if let stored, stored > position { continue }
            let request = set.request(at: context.now)
            witnessed.sets.append(.init(request: request, hash: hash, takenAt: context.now, passAt: .max))
            gate.pointee.hasWitnessed.store(true, ordering: .sequentiallyConsistent)
        }
    }

    /// Executes the witnessed Sets on a new primary (S12). They run in call order, because a client's later call may
    /// mark an earlier one as finished.
    mutating func replayWitnessed(_ context: StreamContext) {
        var requests = witnessed.sets.map(\.request).sorted { $0.call.number < $1.call.number }
        if !keeps(.replayOrder) { requests.reverse() }
        for request in requests where keeps(.replay) {
            let isDurable = settings.cluster.isDurable(request.durability)
            let write = Write(call: request.call, isDurable: isDurable, isWitnessed: true)
            request.withUnpacked {
                _ = execute(.set($0), at: KeyPlace($0.pointee.key.view, settings.pool), as: write, context)
            }
        }
        witnessed = WitnessedSets()
        releaseWitnessed()
    }
}
