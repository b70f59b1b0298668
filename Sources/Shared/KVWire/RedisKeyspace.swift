/// Maps the names of a Redis database's keys to the keys of their records, as proto/PROTOCOL.md specifies. The name
/// `cart` of database 0 is the record `{db0}:cart`, or `{db0.SLOT}:cart` once the database is sharded.
package struct RedisKeyspace: Sendable, Hashable {
    package let database: Int
    package let isSharded: Bool

    package init(database: Int, isSharded: Bool) {
        self.database = database
        self.isSharded = isSharded
    }

    package func partition(of name: [UInt8]) -> RedisPartition {
        guard isSharded else { return RedisPartition(whole: database) }
        return RedisPartition(sharded: database, slot: name.withUnsafeBytes(HashSlot.of(key:)))
    }

    package func record(of name: [UInt8]) -> [UInt8] { partition(of: name).tag + [UInt8(ascii: ":")] + name }

    /// Returns nil if the record holds no key of this keyspace.
    package func name(of record: [UInt8]) -> [UInt8]? {
        let name = Array(record.drop { $0 != UInt8(ascii: "}") }.dropFirst(2))
        return self.record(of: name) == record ? name : nil
    }

    /// What the records of all names with a prefix begin with. In a sharded database, all its other records do too.
    package func recordPrefix(of prefix: [UInt8]) -> [UInt8] {
        isSharded ? Array("{db\(database).".utf8) : record(of: prefix)
    }
}

/// How a record holds a Redis string. A collection begins with `mark` and a byte for its type. So a string that begins
/// with the mark gets such a header too, with the type 0.
public enum RedisString {
    /// The bytes FF 52 44 53.
    @inlinable public static var mark: UInt32 { UInt32(0xFF52_4453).bigEndian }
    private static let markBytes = withUnsafeBytes(of: mark) { Array($0) }

    package static func stored(_ string: [UInt8]) -> [UInt8] {
        string.starts(with: markBytes) ? markBytes + [0] + string : string
    }

    /// Returns nil if the stored value is a collection.
    package static func string(in stored: [UInt8]) -> [UInt8]? {
        guard stored.count > markBytes.count, stored.starts(with: markBytes) else { return stored }
        switch stored[markBytes.count] {
        case 0: return Array(stored.dropFirst(markBytes.count + 1))
        case 1...4: return nil
        default: return stored
        }
    }
}
