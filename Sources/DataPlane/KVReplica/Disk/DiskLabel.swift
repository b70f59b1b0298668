import KVCore
import KVDiskLog
import KVMembership
import KVShardMap
import KVWire
import Synchronization

/// Distinguishes a data directory from any other that its node has used. Without it, a recovery could mistake an
/// unmounted volume for a disk whose shards are empty (rule R10 of docs/internals/replication.md).
package struct DiskLabel: Sendable {
    /// The random id of the first process that used the directory, or of the one that found it rolled back.
    package let id: UInt64
    /// The incarnation (registration number) of the last process that wrote to the directory, or 0 if none has.
    package var incarnation: UInt64

    package init(id: UInt64, incarnation: UInt64 = 0) {
        self.id = id
        self.incarnation = incarnation
    }

    var bytes: [UInt8] { NodeLogMetadata.bytes([id, incarnation]) }
}

extension DiskLabel {
    /// Decodes the label from its note in the write-ahead log. Returns nil if there is no label.
    package init?(_ note: [UInt8]?) {
        let numbers = NodeLogMetadata.numbers(note ?? [])
        guard numbers.count == 2 else { return nil }
        self.init(id: numbers[0], incarnation: numbers[1])
    }
}

/// The note that a process writes to its write-ahead log at a clean shutdown. It is valid only if the log was then
/// closed with no records missing. The next process can then act as if the node had never lost its memory.
package struct CleanStop: Sendable {
    /// The incarnation that began the current unbroken series of clean shutdowns.
    package let intactSince: UInt64
    /// For each shard, an upper bound on the times at which clients began the writes that it has applied (see
    /// `CatchUp.callCeiling`).
    package var callCeilings: [UInt64?]

    package init(intactSince: UInt64, callCeilings: [UInt64?] = []) {
        self.intactSince = intactSince
        self.callCeilings = callCeilings
    }

    package var bytes: [UInt8] { NodeLogMetadata.bytes([intactSince] + callCeilings.map { $0 ?? .max }) }
}

extension CleanStop {
    /// Returns nil if there is no such note.
    package init?(_ note: [UInt8]?) {
        let numbers = NodeLogMetadata.numbers(note ?? [])
        guard let first = numbers.first else { return nil }
        self.init(intactSince: first, callCeilings: numbers.dropFirst().map { $0 == .max ? nil : $0 })
    }
}
