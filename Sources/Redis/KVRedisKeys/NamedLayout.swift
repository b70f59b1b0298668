package import KVWire

/// What a native call assumes about a Redis database by naming one of its keys, or a prefix of them: `{db0}:cart`
/// assumes that database 0 is unsharded, and `{db0.SLOT}:cart` that it is sharded (rule M7 of
/// docs/internals/change-capture.md).
public struct NamedLayout {
    package let database: Int
    package let isSharded: Bool
    /// Whether the key is in another slot than that of its Redis name.
    package private(set) var hasWrongSlot = false

    /// A test for the hot path, which lets every key of a Redis database pass, and hardly any other.
    @inlinable @inline(__always)
    public static func mayApply(to key: UnsafeRawBufferPointer) -> Bool {
        key.count > 5 && key[0] == UInt8(ascii: "{") && key[1] == UInt8(ascii: "d")
    }

    /// Returns nil unless the record holds a Redis key.
    package init?(key: UnsafeRawBufferPointer) {
        guard let tag = DatabaseTag(of: key), key[tag.count...].first == UInt8(ascii: ":") else { return nil }
        database = tag.database
        isSharded = tag.slot != nil
        if let slot = tag.slot {
            hasWrongSlot = slot != HashSlot.of(key: UnsafeRawBufferPointer(rebasing: key[(tag.count + 1)...]))
        }
    }

    /// Returns nil unless the prefix selects Redis keys of one database and one layout.
    package init?(prefix: [UInt8]) {
        if let tag = prefix.withUnsafeBytes({ DatabaseTag(of: $0) }) {
            guard prefix.count == tag.count || prefix[tag.count] == UInt8(ascii: ":") else { return nil }
            database = tag.database
            isSharded = tag.slot != nil
        } else {
            guard let number = DatabaseTag.database(ofSlotPrefix: prefix) else { return nil }
            database = number
            isSharded = true
        }
    }

    /// Returns nil for a feed, which follows the layout by its own rules.
    package init?(of watch: WatchRequest) {
        let named = watch.isPrefix ? Self(prefix: watch.key) : watch.key.withUnsafeBytes { Self(key: $0) }
        guard let named else { return nil }
        self = named
    }
}
