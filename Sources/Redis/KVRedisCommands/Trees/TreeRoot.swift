package import KVRedisKeys

/// The record that ties the pages of a large collection to its key. Commands reach the pages only if the root names
/// their key, so a forged head gives no access to another key's items.
package struct TreeRoot: Equatable {
    /// Bounds the size of the record.
    static var maxDetachedPages: Int { 1 << 16 }

    /// The Redis key of the collection.
    package internal(set) var owner: [UInt8]
    var type: ValueType
    /// The number of each tree's top page. A sorted set has two trees, and the other types have one.
    var tops: [Int] = []
    var nextPage = 1
    /// The top pages of the subtrees that have been cut off, and that the `TreeCollector` has yet to delete.
    var detached: [Int] = []
    /// How many entries of a sorted set's index the collector has yet to check for stale names.
    var unswept = 0
    /// Whether more names have become stale since that sweep began.
    var needsAnotherSweep = false

    init(owner: [UInt8], type: ValueType) {
        self.owner = owner
        self.type = type
    }

    /// Returns nil if the record is damaged.
    package init?(decoding value: Bytes) {
        var reader = PageReader(value)
        do {
            guard let type = ValueType(rawValue: UInt8(try reader.number(upTo: 255))) else { return nil }
            self.init(owner: Array(try reader.bytes()), type: type)
            nextPage = try reader.number()
            unswept = Int(try reader.take(8).loadUnaligned(as: UInt64.self).littleEndian >> 8)
            needsAnotherSweep = try reader.number(upTo: 1) == 1
            tops = try (0..<reader.number(upTo: 2)).map { _ in try reader.number() }
            detached = try (0..<reader.number(upTo: Self.maxDetachedPages)).map { _ in try reader.number() }
        } catch { return nil }
    }

    /// Whether no page is left, so that the record can be deleted.
    var isEmpty: Bool { tops.isEmpty && detached.isEmpty }

    /// Visits the pages that most commands need: the top of each tree, and the paths to the first and the last item.
    /// - Parameter read: gets the name of a page, and returns its record, or nil to leave out the pages below it.
    package func visitEdges(of id: TreeID, _ read: (_ name: Bytes) -> Bytes?) {
        func page(_ number: Int) -> Page? {
            // Leaves need no decoding, because they have no children.
            id.name(ofPage: number).withUnsafeBytes(read).flatMap {
                $0.first == 0 ? nil : try? Page(number: number, decoding: $0)
            }
        }
        for number in tops.dropFirst() { _ = id.name(ofPage: number).withUnsafeBytes(read) }
        guard let top = tops.first.flatMap(page) else { return }
        for isFirst in [true, false] {
            var parent = top
            while let entry = isFirst ? parent.entries.first : parent.entries.last, let child = page(entry.child),
                child.height < parent.height
            {
                parent = child
            }
        }
    }

    var encoded: [UInt8] {
        var bytes: [UInt8] = []
        bytes.append(number: Int(type.rawValue))
        owner.withUnsafeBytes { bytes.append(withLength: $0) }
        bytes.append(number: nextPage)
        // This field has a fixed size, because trimming must not make the record grow: the node may be full.
        withUnsafeBytes(of: (UInt64(unswept) << 8).littleEndian) { bytes += $0 }
        bytes.append(number: needsAnotherSweep ? 1 : 0)
        for list in [tops, detached] {
            bytes.append(number: list.count)
            for number in list { bytes.append(number: number) }
        }
        return bytes
    }
}
