/// The sizes that decide when a collection becomes a tree of pages, and how that tree grows. Nodes need not agree on
/// them, because every shape can read the trees of every other.
package struct TreeShape: Sendable {
    package static var standard: TreeShape { TreeShape(smallBytes: 8 << 10, pageBytes: 2 << 10) }
    /// For tests: a collection of a few items is already a tree of several levels.
    package static var tiny: TreeShape { TreeShape(smallBytes: 24, pageBytes: 64) }

    /// The size up to which a collection is one record.
    package var smallBytes: Int
    /// The size beyond which a page splits.
    package var pageBytes: Int
    /// The most items of one collection. No change costs more than the logarithm of the size, so this is Redis' limit.
    package var maxItems = Int(UInt32.max)

    package init(smallBytes: Int, pageBytes: Int) {
        self.smallBytes = smallBytes
        self.pageBytes = pageBytes
    }

    /// The longest range of a sorted set whose names leave the index at once. See `LargeCollection`.
    var maxEagerRemovals: Int { max(2, pageBytes / 64) }
}
