import KVCore
import KVReplica
import KVStorage

/// A watcher's position in one shard.
struct WatchPosition: Equatable, Sendable {
    /// A scan of the shard's hash table that is in progress. It reports the records with versions above `since` and up
    /// to `through`.
    struct Pass: Equatable, Sendable {
        var through: Version
        /// A hash of the scanning node's name. A table position is valid only there, so the pass stays at that node
        /// while it serves the shard.
        var node: UInt64
        var store: UInt64
        var cursor: ScanCursor
    }

    /// The committed version up to which all changes have been reported. If it is `.none` and `isFromNow` is not set,
    /// the existing values are reported first.
    var since = Version.none
    /// Whether the watch begins at the shard's newest version, which is not known yet.
    var isFromNow = false
    var pass: Pass?

    /// Whether the existing values have yet to be reported.
    var isCopying: Bool { since.isNone && !isFromNow }
}

/// The complete state from which any node can continue a watch. Clients send it back unchanged.
struct WatchCursor: Equatable {
    struct Shard: Equatable, Sendable {
        let number: Int
        var position: WatchPosition
    }

    /// Identifies the watch, so that a node can find its cached watcher and the changes that it has read ahead.
    var id: UInt64
    /// Whether another node sent the request, to watch some of the shards on a client's behalf. Such a request is never
    /// relayed again.
    var isRelayed = false
    /// The position in each shard, in ascending order of shards.
    var shards: [Shard]

    private static let format: UInt8 = 1

    /// Encodes the cursor. `check` is a hash of the watched key or prefix, which ties the cursor to its watch.
    func bytes(check: UInt32) -> [UInt8] {
        var bytes = [Self.format, isRelayed ? 1 : 0]
        bytes.reserveCapacity(16 + 13 * shards.count)
        bytes.append(bytesOf: check)
        bytes.append(bytesOf: id)
        for shard in shards {
            bytes.append(bytesOf: UInt32(shard.number))
            bytes.append(bytesOf: shard.position.since)
            bytes.append(shard.position.isFromNow ? 1 : shard.position.pass == nil ? 0 : 2)
            guard !shard.position.isFromNow, let pass = shard.position.pass else { continue }
            bytes.append(bytesOf: pass.through)
            bytes.append(bytesOf: pass.node)
            bytes.append(bytesOf: pass.store)
            bytes.append(bytesOf: pass.cursor.stripe)
            bytes.append(bytesOf: pass.cursor.position)
        }
        return bytes
    }
}

extension WatchCursor {
    /// Decodes a cursor. Returns nil if it is malformed, or belongs to a watch with a different `check` or other
    /// shards.
    /// - Parameter isSubset: whether the watch covers only some of the shards, as a relayed one does.
    init?(_ bytes: [UInt8], check: UInt32, shards range: ClosedRange<Int>, isSubset: Bool = false) {
        var offset = 0
        var isCutOff = false
        func read<Number: FixedWidthInteger & BitwiseCopyable>(_: Number.Type) -> Number {
            defer { offset += MemoryLayout<Number>.size }
            isCutOff = offset + MemoryLayout<Number>.size > bytes.count
            return isCutOff ? 0 : bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: Number.self) }
        }
        guard read(UInt8.self) == Self.format else { return nil }
        let isRelayed = read(UInt8.self) != 0
        guard read(UInt32.self) == check else { return nil }
        let id = read(UInt64.self)
        var shards: [Shard] = []
        while offset < bytes.count {
            let number = Int(read(UInt32.self))
            guard range.contains(number), number > shards.last?.number ?? 0 else { return nil }
            var position = WatchPosition(since: Version(rawValue: read(UInt64.self)))
            switch read(UInt8.self) {
            case 0: break
            case 1: position.isFromNow = true
            case 2:
                position.pass = WatchPosition.Pass(
                    through: Version(rawValue: read(UInt64.self)),
                    node: read(UInt64.self),
                    store: read(UInt64.self),
                    cursor: ScanCursor(stripe: read(UInt32.self), position: read(UInt64.self))
                )
            default: return nil
            }
            shards.append(Shard(number: number, position: position))
        }
        guard !isCutOff, isRelayed || isSubset ? !shards.isEmpty : shards.count == range.count else { return nil }
        self.init(id: id, isRelayed: isRelayed, shards: shards)
    }
}
