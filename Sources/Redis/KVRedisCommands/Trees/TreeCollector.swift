package import KVRedisKeys

/// Frees the pages that large collections no longer need, in small steps. It does no I/O: a shard's primary calls it
/// for each root record, and replicates each step's writes together. All progress is in the records, so the next
/// primary continues where this one has stopped.
///
/// **A collection is garbage if its key has no head with its id.** That one rule covers DEL, expiry, overwriting,
/// FLUSHDB and native writes. A collection that is alive may have detached subtrees, and stale entries in its index.
package enum TreeCollector {
    /// The most pages that one step deletes, or index entries that it checks.
    private static var stepSize: Int { 256 }

    /// Does one step for a collection.
    /// - Parameters:
    ///   - read: returns a record of the collection's partition. It must also return a value that has expired but is
    ///     not deleted yet, because the next primary's clock may differ.
    ///   - write: sets a record of `RecordSpace.tree`, or deletes it if the value is nil.
    /// - Returns: whether the collection needs another step.
    package static func step(
        _ id: TreeID,
        shape: TreeShape,
        maxValueBytes: Int,
        read: (_ name: Bytes, RecordSpace) -> Bytes?,
        write: (_ name: Bytes, _ value: Bytes?) -> Void
    ) -> Bool {
        withoutActuallyEscaping(read) { read in
            func makeCache() -> PageCache {
                PageCache(shape: shape, maxValueBytes: maxValueBytes, budget: WorkBudget()) { read($0, .tree) }
            }
            var cache = makeCache()
            guard var pages = try? cache.tree(id), !pages.root.isEmpty else {
                id.rootName.withUnsafeBytes { write($0, nil) }
                return false
            }
            if pages.root.owner.withUnsafeBytes({ read($0, .key) }).flatMap(TreeID.init(head:)) != id {
                let tops = exchange(&pages.root.tops, with: [])
                pages.root.detached = (pages.root.detached + tops).suffix(TreeRoot.maxDetachedPages)
                pages.root.unswept = 0
            }
            if !pages.root.detached.isEmpty {
                deleteDetached(from: pages)
            } else if pages.root.unswept > 0, (try? LargeCollection(pages).sweep(maxEntries: stepSize)) == nil {
                // The collection is damaged. Drop this step's changes, and give up the sweep.
                cache = makeCache()
                guard let unchanged = try? cache.tree(id) else { return false }
                pages = unchanged
                pages.root.unswept = 0
            }
            var writes: [(name: [UInt8], value: [UInt8]?)] = []
            guard (try? cache.flush { writes.append((Array($0), $1.map(Array.init))) }) != nil else { return false }
            for (name, value) in writes {
                name.withUnsafeBytes { name in
                    if let value { value.withUnsafeBytes { write(name, $0) } } else { write(name, nil) }
                }
            }
            return !pages.root.detached.isEmpty || pages.root.unswept > 0
        }
    }

    /// Deletes some detached pages. The children of each take its place in the root's list.
    private static func deleteDetached(from pages: TreePages) {
        for _ in 0..<stepSize {
            guard let number = pages.root.detached.popLast() else { return }
            if let page = try? pages.page(number), page.height > 0,
                pages.root.detached.count + page.entries.count <= TreeRoot.maxDetachedPages
            {
                pages.root.detached += page.entries.map(\.child)
            }
            guard (try? pages.delete(number)) != nil, !pages.cache.isFull else { return }
        }
    }
}
