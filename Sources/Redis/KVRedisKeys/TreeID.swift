package import KVWire

/// Identifies the records of one large collection within its partition, whatever the collection's key is called.
///
/// In `RecordSpace.tree`, the root record is named by the id, as 20 hexadecimal digits. A page's name continues with a
/// dot and the page's number.
package struct TreeID: Hashable, Sendable {
    package static var digitCount: Int { 20 }

    /// The version of the Run that has created the collection.
    package let version: UInt64
    /// Distinguishes the collections that one Run creates.
    package let index: UInt16

    package init(version: UInt64, index: UInt16) {
        self.version = version
        self.index = index
    }

    /// Returns the id in the name of a root or a page, or nil if the name has another form.
    package init?(recordName name: UnsafeRawBufferPointer) {
        guard
            name.count == Self.digitCount || name.count > Self.digitCount && name[Self.digitCount] == UInt8(ascii: "."),
            name.count <= Self.digitCount + 17,
            let version = Self.number(UnsafeRawBufferPointer(rebasing: name[0..<16])),
            let index = Self.number(UnsafeRawBufferPointer(rebasing: name[16..<Self.digitCount]))
        else { return nil }
        self.init(version: version, index: UInt16(index))
    }

    package var rootName: [UInt8] {
        var name: [UInt8] = []
        name.reserveCapacity(Self.digitCount + 8)
        Self.append(version, digits: 16, to: &name)
        Self.append(UInt64(index), digits: 4, to: &name)
        return name
    }

    package func name(ofPage number: Int) -> [UInt8] {
        var name = rootName
        name.append(UInt8(ascii: "."))
        Self.append(UInt64(number), digits: (Int.bitWidth - number.leadingZeroBitCount + 3) / 4, to: &name)
        return name
    }

    private static func append(_ number: UInt64, digits: Int, to name: inout [UInt8]) {
        let alphabet = ("0123456789abcdef" as StaticString).utf8Start
        for place in (0..<digits).reversed() { name.append(alphabet[Int(number >> UInt64(4 * place) & 15)]) }
    }

    private static func number(_ digits: UnsafeRawBufferPointer) -> UInt64? {
        var number: UInt64 = 0
        for digit in digits {
            switch digit {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): number = number << 4 | UInt64(digit - UInt8(ascii: "0"))
            case UInt8(ascii: "a")...UInt8(ascii: "f"): number = number << 4 | UInt64(digit - UInt8(ascii: "a") + 10)
            default: return nil
            }
        }
        return number
    }
}

/// The parts of the whole key of a root or a page, such as `{db0}!t00000002000000170000.3f`.
public struct TreeRecordKey {
    package let partition: RedisPartition
    package let id: TreeID
    package let isRoot: Bool

    /// Returns nil for the key of any other record.
    package init?(_ key: UnsafeRawBufferPointer) {
        guard let tag = DatabaseTag(of: key), key[tag.count...].starts(with: "!t".utf8),
            let id = TreeID(recordName: UnsafeRawBufferPointer(rebasing: key[tag.count + 2..<key.count]))
        else { return nil }
        partition = tag.partition
        self.id = id
        isRoot = key.count == tag.count + 2 + TreeID.digitCount
    }

    /// The whole key of the collection's root record.
    package var rootKey: [UInt8] { RecordSpace.tree.prefix(in: partition) + id.rootName }

    /// A test for the write path, which lets every root pass, and hardly any other key.
    @inlinable @inline(__always)
    public static func mayBeRoot(_ key: UnsafeRawBufferPointer) -> Bool {
        key.count > 22 && key[key.count &- 22] == UInt8(ascii: "!")
    }
}
