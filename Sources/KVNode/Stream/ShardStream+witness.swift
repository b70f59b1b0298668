import CKeyValueProto
import KVCore
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// The Sets that a replica keeps for replicating clients, until the stream brings them (S10; CURP, NSDI 2019).
struct WitnessedSets {
    struct Witnessed {
        let request: SetRequest
        let hash: UInt64
        let takenAt: MonotonicTime
        /// When the replica passes it to the primary itself.
        var passAt: MonotonicTime

        var bytes: Int { request.key.count + request.value.count }
    }

    /// A read of a key looks through them all.
    static let maxCount = 128
    /// How long the stream may take to bring a Set, in milliseconds.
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
    /// S10: a replica other than the primary takes a replicated Set, or declines.
    /// - Parameter level: as the client named it. Whichever primary executes the Set gives it that level.
    mutating func witness(
        _ set: UnsafePointer<Kv__SetRequest>,
        hash: UInt64,
        as write: Write,
        level: DurabilityLevel,
        view named: UInt64,
        _ context: StreamContext
    ) -> Bool {
        let (key, value) = (set.pointee.key.view, set.pointee.value.view)
        // Before the view's opening entry it may lack the floor that follows a loss.
        guard named == view && last.view == view || !keeps(.witnessView), publication?.isFirstMember == false,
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

    /// S10: the primary has an uncommitted write of the key. The other replicas may lack it, and could not order the
    /// two.
    func awaitsWrite(of key: UnsafeRawBufferPointer, hash: UInt64) -> Bool {
        commit < last && store?.version(of: key, hash: hash) ?? .none > commit && keeps(.witnessConflict)
    }

    /// S11: a witness forgets a call only when its own table has it, or finds it too old.
    mutating func releaseWitnessed() {
        var sets = exchange(&witnessed.sets, with: [])
        sets.removeAll { !calls.find($0.request.call).isNew }
        witnessed.sets = sets
        if sets.isEmpty { gate.pointee.hasWitnessed.store(false, ordering: .releasing) }
    }

    /// S11: the Sets that the stream has not brought in time, each client's in order. They are due again at `retryAt`.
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

    /// S13: the replica begins a stream with its kept copy, so it witnesses again what it witnessed with that copy.
    /// - Parameter position: the copy's. A mixed copy also has later records, and a Set must not replace those.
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

    /// S12: a new primary executes what it has witnessed. A later call of a client may close an earlier one.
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
