package import KVCore

/// A watcher's position in one shard.
package struct WatchPosition: Equatable, Sendable {
    /// A scan of the shard's hash table that is in progress. It reports the records with versions above `since` and up
    /// to `through`.
    package struct Pass: Equatable, Sendable {
        package var through: Version
        /// A hash of the scanning node's name. A table position is valid only there, so the pass stays at that node
        /// while it serves the shard.
        package var node: UInt64
        package var store: UInt64
        /// Where in that store the scan goes on.
        package var stripe: UInt32
        package var position: UInt64

        package init(through: Version, node: UInt64, store: UInt64, stripe: UInt32, position: UInt64) {
            self.through = through
            self.node = node
            self.store = store
            self.stripe = stripe
            self.position = position
        }
    }

    /// The committed version up to which all changes have been reported. If it is `.none` and `isFromNow` is not set,
    /// the existing values are reported first.
    package var since: Version
    /// Whether the watch begins at the shard's newest version, which is not known yet.
    package var isFromNow: Bool
    package var pass: Pass?

    package init(since: Version = .none, isFromNow: Bool = false, pass: Pass? = nil) {
        self.since = since
        self.isFromNow = isFromNow
        self.pass = pass
    }

    /// Whether the existing values have yet to be reported.
    @inlinable package var isCopying: Bool { since.isNone && !isFromNow }
    /// Whether the position is only a version, so that the watch needs nothing but the changes after it.
    @inlinable package var isVersion: Bool { !since.isNone && !isFromNow && pass == nil }
}

/// The complete state from which any node can continue a watch. Clients send it back unchanged.
package struct WatchCursor: Equatable {
    /// What a cursor says about its watch.
    package struct Header: Equatable {
        /// Identifies the watch, so that a node can find its cached watcher and the changes that it has read ahead.
        /// The bits of `stampMask` instead tell the watchers of one watch apart.
        package var id: UInt64
        /// Whether another node sent the request, to watch some of the shards on a client's behalf. Such a request is
        /// never relayed again.
        package var isRelayed: Bool
        /// A hash of the watched key or prefix, which ties the cursor to its watch.
        package let check: UInt32

        package init(id: UInt64, isRelayed: Bool = false, check: UInt32) {
            self.id = id
            self.isRelayed = isRelayed
            self.check = check
        }

        package static var stampMask: UInt64 { 0xFF_FFFF }

        /// Keeps any cached watcher from continuing from the cursors that follow.
        ///
        /// A pass may report a record that is newer than its position. If a response is lost, the retry can thus reach
        /// the same positions with newer records than those that the first watcher has read ahead.
        package mutating func stamp(with random: UInt64) { id ^= random & Self.stampMask }
    }

    package struct Shard: Equatable, Sendable {
        package let number: Int
        package var position: WatchPosition

        package init(number: Int, position: WatchPosition) {
            self.number = number
            self.position = position
        }
    }

    package var header: Header
    /// The position in each shard, in ascending order of shards.
    package var shards: [Shard]

    package init(_ header: Header, shards: [Shard]) {
        self.header = header
        self.shards = shards
    }

    private static var format: UInt8 { 1 }
    private static var headerBytes: Int { 14 }
    private static var shardBytes: Int { 13 }
    private static var passBytes: Int { 36 }

    package var bytes: [UInt8] {
        let passCount = shards.count { !$0.position.isFromNow && $0.position.pass != nil }
        let size = Self.headerBytes + shards.count * Self.shardBytes + passCount * Self.passBytes
        return Array(unsafeUninitializedCapacity: size) { buffer, count in
            let bytes = UnsafeMutableRawBufferPointer(buffer)
            var offset = 0
            func write<Number: FixedWidthInteger & BitwiseCopyable>(_ number: Number) {
                bytes.storeBytes(of: number, toByteOffset: offset, as: Number.self)
                offset += MemoryLayout<Number>.size
            }
            write(Self.format)
            write(UInt8(header.isRelayed ? 1 : 0))
            write(header.check)
            write(header.id)
            for shard in shards {
                write(UInt32(shard.number))
                write(shard.position.since.rawValue)
                write(UInt8(shard.position.isFromNow ? 1 : shard.position.pass == nil ? 0 : 2))
                guard !shard.position.isFromNow, let pass = shard.position.pass else { continue }
                write(pass.through.rawValue)
                write(pass.node)
                write(pass.store)
                write(pass.stripe)
                write(pass.position)
            }
            count = offset
        }
    }
}

extension WatchCursor {
    private struct Reader {
        let bytes: [UInt8]
        private(set) var offset = 0

        init(_ bytes: [UInt8]) { self.bytes = bytes }

        var isCutOff: Bool { offset > bytes.count }

        /// Returns 0 beyond the end.
        mutating func read<Number: FixedWidthInteger & BitwiseCopyable>(_: Number.Type) -> Number {
            let start = offset
            offset += MemoryLayout<Number>.size
            return isCutOff ? 0 : bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: start, as: Number.self) }
        }

        mutating func readHeader() -> Header? {
            guard read(UInt8.self) == WatchCursor.format else { return nil }
            let isRelayed = read(UInt8.self) != 0
            let check = read(UInt32.self)
            let id = read(UInt64.self)
            return isCutOff ? nil : Header(id: id, isRelayed: isRelayed, check: check)
        }
    }

    /// Decodes only the start of a cursor.
    package static func header(of bytes: [UInt8]) -> Header? {
        var reader = Reader(bytes)
        return reader.readHeader()
    }

    /// Decodes a cursor. Returns nil if it is malformed.
    package init?(_ bytes: [UInt8]) {
        var reader = Reader(bytes)
        guard let header = reader.readHeader() else { return nil }
        var shards: [Shard] = []
        shards.reserveCapacity(bytes.count / Self.shardBytes)
        while reader.offset < bytes.count {
            let number = Int(reader.read(UInt32.self))
            guard number > shards.last?.number ?? 0 else { return nil }
            var position = WatchPosition(since: Version(rawValue: reader.read(UInt64.self)))
            switch reader.read(UInt8.self) {
            case 0: break
            case 1: position.isFromNow = true
            case 2:
                position.pass = WatchPosition.Pass(
                    through: Version(rawValue: reader.read(UInt64.self)),
                    node: reader.read(UInt64.self),
                    store: reader.read(UInt64.self),
                    stripe: reader.read(UInt32.self),
                    position: reader.read(UInt64.self)
                )
            default: return nil
            }
            shards.append(Shard(number: number, position: position))
        }
        guard !reader.isCutOff, !shards.isEmpty else { return nil }
        self.init(header, shards: shards)
    }

    /// Decodes a cursor. Returns nil if it is malformed, or belongs to a watch with a different `check` or other
    /// shards.
    /// - Parameter isSubset: whether the watch covers only some of the shards, as a relayed one does.
    package init?(_ bytes: [UInt8], check: UInt32, shards range: ClosedRange<Int>, isSubset: Bool = false) {
        self.init(bytes)
        guard header.check == check, shards.allSatisfy({ range.contains($0.number) }),
            header.isRelayed || isSubset || shards.count == range.count
        else { return nil }
    }
}
