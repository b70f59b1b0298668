package import KVRedisKeys

extension TreeID {
    static var headBytes: Int { ValueType.headerBytes + 4 + digitCount }

    /// Returns the id in a *head*, or nil for any other value. A head is what the key of a large collection holds: the
    /// header of its type, an item count of 0, and the id.
    package init?(head value: Bytes) {
        let (type, content) = ValueType.split(value)
        guard type != .string, value.count == Self.headBytes, content.loadUnaligned(as: UInt32.self) == 0
        else { return nil }
        self.init(recordName: content.part(4..<content.count))
    }

    func withHead(of type: ValueType, _ body: (Bytes) -> Void) {
        ([0, 0, 0, 0] + rootName).withUnsafeBytes { content in
            type.withValue(contentBytes: content.count, fill: { $0.write(content) }, body)
        }
    }
}

extension TreeRecordKey {
    /// The size of the items in this record. A root, an inner page and a damaged one have none.
    package func itemBytes(in value: Bytes) -> Int {
        guard !isRoot, value.first == 0, let leaf = try? Page(number: 0, decoding: value) else { return 0 }
        return leaf.bytes
    }
}
