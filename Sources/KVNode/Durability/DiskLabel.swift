import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVWire
import Synchronization

/// Tells a data directory from any other one that its node has had. A volume that is not mounted must not pass for an
/// empty copy (R10).
struct DiskLabel: Sendable {
    /// The number of the first process that used the directory.
    let id: UInt64
    /// The last incarnation that wrote to it; 0 = none has.
    var incarnation: UInt64 = 0

    var bytes: [UInt8] { NodeNote.bytes([id, incarnation]) }
}

extension DiskLabel {
    /// Nil = the directory has no label.
    init?(_ note: [UInt8]?) {
        let numbers = NodeNote.numbers(note ?? [])
        guard numbers.count == 2 else { return nil }
        self.init(id: numbers[0], incarnation: numbers[1])
    }
}

/// What a process leaves beside its records when it shuts down. It counts only if the log was then closed without a
/// gap. The next process has all that this one had, as if the node had kept its memory.
struct CleanStop: Sendable {
    /// The earliest incarnation since which each process of the node has stopped in this way.
    let intactSince: UInt64
    /// `CopyMark.callCeiling` of each shard, in order.
    var callCeilings: [UInt64?] = []

    var bytes: [UInt8] { NodeNote.bytes([intactSince] + callCeilings.map { $0 ?? .max }) }
}

extension CleanStop {
    /// Returns nil if there is no such note.
    init?(_ note: [UInt8]?) {
        let numbers = NodeNote.numbers(note ?? [])
        guard let first = numbers.first else { return nil }
        self.init(intactSince: first, callCeilings: numbers.dropFirst().map { $0 == .max ? nil : $0 })
    }
}

/// A replicated Set that a process held as a witness when it shut down (S13). It stays valid for as long as the shard's
/// copy on the disk stays at its position, even if later processes crash.
struct SavedSet {
    /// With its time by the wall clock.
    let set: KeptSet
    /// The position of the shard's copy at the shutdown.
    let position: Version

    var bytes: [UInt8] {
        let request = self.set.request.encoded()
        return NodeNote.bytes([position.rawValue, self.set.takenAt.milliseconds, UInt64(request.count)]) + request
    }

    static func all(in note: [UInt8]?) -> [SavedSet] {
        var (sets, rest) = ([SavedSet](), (note ?? [])[...])
        while case let header = NodeNote.numbers(Array(rest.prefix(24))), header.count == 3 {
            let encoded = rest.dropFirst(24).prefix(Int(clamping: header[2]))
            guard let request = encoded.withUnsafeBytes({ try? SetRequest(decoding: $0) }) else { break }
            let set = KeptSet(request: request, takenAt: MonotonicTime(milliseconds: header[1]))
            sets.append(SavedSet(set: set, position: Version(rawValue: header[0])))
            rest = rest[encoded.endIndex...]
        }
        return sets
    }
}

extension Node {
    /// The id of the node's data directory, for its registration; nil = it has none.
    package var diskID: UInt64? { log?.label.id }

    /// Notes on the disk whose records it has from now on. Other nodes may rely on it only after that.
    /// - Returns: false = the disk fails.
    package func claimDisk(incarnation: UInt64) -> Bool {
        guard let log else { return true }
        log.records.setNote(NodeNote.label, to: DiskLabel(id: log.label.id, incarnation: incarnation).bytes)
        log.records.setNote(NodeNote.cleanStop, to: [])
        return log.records.flush(now: environment.now.milliseconds)
    }

    /// Call it when no request arrives any more, before the log is closed.
    package func noteCleanStop() {
        guard let log else { return }
        let stop = replication.withLock { coordinator in
            let sets = (1...shardCount).flatMap { shard in
                let copy = kept[shard]
                let (sets, position) =
                    copy.map { ($0.mark.sets, $0.position) } ?? withStream(shard) { ($0.keptSets, $0.loggedPosition) }
                return sets.map { set in
                    let set = copy?.isByWallClock == true ? set : set.taken(at: log.byWallClock(set.takenAt))
                    return SavedSet(set: set, position: position.version)
                }
            }
            log.records.setNote(NodeNote.savedSets, to: sets.flatMap(\.bytes))
            let ceilings = (1...shardCount).map { kept[$0]?.mark.callCeiling ?? withStream($0) { $0.callCeiling } }
            return coordinator.intactSince.map { CleanStop(intactSince: $0, callCeilings: ceilings) }
        }
        if let stop { log.records.setNote(NodeNote.cleanStop, to: stop.bytes) }
    }
}
