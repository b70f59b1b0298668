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
    /// S13, with the times by the wall clock.
    var sets: [KeptSet] = []

    var bytes: [UInt8] {
        let numbers = [intactSince, UInt64(callCeilings.count)] + callCeilings.map { $0 ?? .max }
        return sets.reduce(into: NodeNote.bytes(numbers)) { bytes, set in
            let request = set.request.encoded()
            bytes += NodeNote.bytes([set.takenAt.milliseconds, UInt64(request.count)]) + request
        }
    }
}

extension CleanStop {
    /// Nil = there is no such note.
    init?(_ note: [UInt8]?) {
        var rest = (note ?? [])[...]
        func take(numbers count: Int) -> [UInt64] {
            defer { rest = rest.dropFirst(8 * count) }
            return NodeNote.numbers(Array(rest.prefix(8 * count)))
        }
        let head = take(numbers: 2)
        guard head.count == 2, head[1] <= rest.count / 8 else { return nil }
        self.init(intactSince: head[0], callCeilings: take(numbers: Int(head[1])).map { $0 == .max ? nil : $0 })
        while !rest.isEmpty {
            let header = take(numbers: 2)
            guard header.count == 2, header[1] <= rest.count,
                let request = rest.prefix(Int(header[1])).withUnsafeBytes({ try? SetRequest(decoding: $0) })
            else { return nil }
            sets.append(KeptSet(request: request, takenAt: MonotonicTime(milliseconds: header[0])))
            rest = rest.dropFirst(Int(header[1]))
        }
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
            let sets = (1...shardCount).flatMap { shard in kept[shard]?.mark.sets ?? withStream(shard) { $0.keptSets } }
            let ceilings = (1...shardCount).map { kept[$0]?.mark.callCeiling ?? withStream($0) { $0.callCeiling } }
            return coordinator.intactSince.map { since in
                CleanStop(
                    intactSince: since,
                    callCeilings: ceilings,
                    sets: sets.map { $0.taken(at: log.byWallClock($0.takenAt)) }
                )
            }
        }
        if let stop { log.records.setNote(NodeNote.cleanStop, to: stop.bytes) }
    }
}
