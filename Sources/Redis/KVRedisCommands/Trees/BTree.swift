/// A B+tree that maps bytes to bytes, and whose pages are records. Inner pages count the items below each child, so
/// entries can also be found by rank. A tree whose keys are all empty is a list.
///
/// A page splits when it exceeds the shape's size, so a large item ends up in a page of its own. It merges with a
/// neighbor when it is under a quarter full. Each step down checks the child's height and count, so forged pages cause
/// an error, and no endless descent.
struct BTree {
    typealias Entry = Page.Entry

    /// Where `put` stores an entry.
    enum Place {
        /// In the order of its key, in the place of an entry with the same key.
        case byKey
        case before(rank: Int)
        case instead(ofRank: Int)
    }

    let pages: TreePages
    /// The index of this tree's top page in `TreeRoot.tops`.
    let slot: Int

    var count: Int { get throws { try top().count } }

    private var pageBytes: Int { pages.cache.shape.pageBytes }

    private func top() throws -> Page { try pages.page(pages.root.tops[slot]) }

    private func child(_ index: Int, of parent: Page) throws -> Page {
        let page = try pages.page(parent.entries[index].child)
        guard page.height == parent.height - 1, page.count == parent.entries[index].count else {
            throw ExceededLimit.damagedTree
        }
        return page
    }

    // MARK: Reading

    /// Returns the number of entries below a key, and the key's value if it has one.
    func find(_ key: Bytes) throws -> (rank: Int, value: Bytes?) {
        var page = try top()
        var rank = 0
        while page.height > 0 {
            let index = page.childIndex(for: key)
            rank += page.count(before: index)
            page = try child(index, of: page)
        }
        let (index, isFound) = page.search(key)
        return (rank + index, isFound ? page.entries[index].value : nil)
    }

    /// Visits the entries with these ranks, for as long as `body` returns true. It must not change this tree.
    func visit(_ range: Range<Int>, reversed: Bool = false, _ body: (Entry) throws -> Bool) throws {
        let top = try top()
        guard range.upperBound <= top.count else { throw ExceededLimit.damagedTree }
        if !range.isEmpty { _ = try visit(range, of: top, reversed: reversed, body) }
    }

    private func visit(_ range: Range<Int>, of page: Page, reversed: Bool, _ body: (Entry) throws -> Bool) throws
        -> Bool
    {
        if page.height == 0 {
            try pages.cache.spend(range.count)
            for step in 0..<range.count {
                guard try body(page.entries[reversed ? range.upperBound - 1 - step : range.lowerBound + step]) else {
                    return false
                }
            }
            return true
        }
        let first = page.locate(range.lowerBound)
        let last = page.locate(range.upperBound - 1)
        let count = last.index - first.index + 1
        var prefetched = 1
        for step in 0..<count {
            // The caller may stop at any time, so read ahead only in proportion to what it has used.
            if step == prefetched, page.height == 1 {
                prefetched = min(count, 8 * step)
                let indices = (step..<prefetched).lazy.map { reversed ? last.index - $0 : first.index + $0 }
                pages.prefetch(indices.map { page.entries[$0].child })
            }
            let index = reversed ? last.index - step : first.index + step
            let child = try child(index, of: page)
            let part = (index == first.index ? first.rank : 0)..<(index == last.index ? last.rank + 1 : child.count)
            guard try visit(part, of: child, reversed: reversed, body) else { return false }
        }
        return true
    }

    // MARK: Inserting

    /// Stores a copy of the key and the value.
    func put(key: Bytes, value: Bytes, _ place: Place) throws {
        try pages.cache.spend(16 + (key.count + value.count) / 12)
        try pages.cache.noteChange(pages: 0, entries: 1)
        var top = try top()
        try put(Entry(key: pages.cache.copy(key), value: pages.cache.copy(value)), place, in: top)
        while top.bytes > pageBytes, top.middle != nil {
            let parent = try pages.add(height: top.height + 1)
            parent.replace(0..<0, with: [Entry(key: .empty, child: top.number, count: top.count)])
            try split(top, at: 0, of: parent)
            top = parent
            pages.root.tops[slot] = parent.number
        }
    }

    private func put(_ entry: Entry, _ place: Place, in page: Page) throws {
        try pages.willChange(page)
        if page.height == 0 {
            return page.replace(try range(of: place, entry.key, in: page), with: CollectionOfOne(entry))
        }
        let index: Int
        var placeInChild = place
        switch place {
        case .byKey: index = page.childIndex(for: entry.key)
        case .before(let rank):
            let found = page.locate(rank)
            index = found.index
            placeInChild = .before(rank: found.rank)
        case .instead(let rank):
            let found = page.locate(rank)
            index = found.index
            placeInChild = .instead(ofRank: found.rank)
        }
        let child = try child(index, of: page)
        try put(entry, placeInChild, in: child)
        page.setCount(child.count, at: index)
        try split(child, at: index, of: page)
    }

    /// The entries of a leaf that a new one replaces.
    private func range(of place: Place, _ key: Bytes, in leaf: Page) throws -> Range<Int> {
        switch place {
        case .byKey:
            let (index, isFound) = leaf.search(key)
            return index..<index + (isFound ? 1 : 0)
        case .before(let rank) where rank <= leaf.count: return rank..<rank
        case .instead(let rank) where rank < leaf.count: return rank..<rank + 1
        default: throw ExceededLimit.damagedTree
        }
    }

    /// Splits a changed page until its parts fit.
    private func split(_ page: Page, at index: Int, of parent: Page) throws {
        guard page.bytes > pageBytes, let middle = page.middle else { return }
        let entries = page.entries
        let sibling = try pages.add(height: page.height)
        // A large item stays in its page when it gets a neighbor, so that its record need not be written again.
        let keepsRight = entries.count == 2 && page.isStored(entries[1])
        let (left, right) = keepsRight ? (sibling, page) : (page, sibling)
        left.replace(left.entries.indices, with: entries[..<middle])
        right.replace(right.entries.indices, with: entries[middle...])
        let separator = Self.separator(before: middle, of: entries, height: page.height)
        if page.height > 0 { right.setKey(.empty, at: 0) }
        parent.replace(
            index..<index + 1,
            with: [
                Entry(key: parent.entries[index].key, child: left.number, count: left.count),
                Entry(key: separator, child: right.number, count: right.count),
            ]
        )
        try split(right, at: index + 1, of: parent)
        try split(left, at: index, of: parent)
    }

    /// The key for the parent of a page that begins with this entry. Between leaves, it is as short as possible.
    private static func separator(before index: Int, of entries: [Entry], height: Int) -> Bytes {
        let key = entries[index].key
        guard height == 0, index > 0 else { return key }
        let common = zip(entries[index - 1].key, key).prefix { $0 == $1 }.count
        return key.part(0..<min(common + 1, key.count))
    }

    /// Builds a tree level by level, which is several times faster than inserting, and returns its top page's number.
    /// - Parameter entries: at least one, in order. Their bytes must be copies that the cache owns.
    static func build(from entries: [Entry], in pages: TreePages) throws -> Int {
        var level = entries
        var height = 0
        let maxBytes = pages.cache.shape.pageBytes * 7 / 8
        repeat {
            var parents = [Entry]()
            var start = 0
            while start < level.count {
                var end = start + 1
                var bytes = level[start].bytes
                while end < level.count, bytes + level[end].bytes <= maxBytes || height > 0 && end == start + 1 {
                    bytes += level[end].bytes
                    end += 1
                }
                let page = try pages.add(height: height)
                try pages.cache.noteChange(pages: 0, entries: end - start)
                page.replace(0..<0, with: level[start..<end])
                if height > 0 { page.setKey(.empty, at: 0) }
                let key = separator(before: start, of: level, height: height)
                parents.append(Entry(key: key, child: page.number, count: page.count))
                start = end
            }
            level = parents
            height += 1
        } while level.count > 1
        return level[0].child
    }

    // MARK: Removing

    /// Removes the entries with these ranks. It reads only the pages at the two ends of the range, and cuts off the
    /// subtrees between them.
    func remove(_ range: Range<Int>) throws {
        var top = try top()
        guard range.upperBound <= top.count else { throw ExceededLimit.damagedTree }
        if range.isEmpty { return }
        try remove(range, from: top)
        if top.entries.isEmpty { top.height = 0 }
        while top.height > 0, top.entries.count == 1 {
            let child = try child(0, of: top)
            try pages.delete(top.number)
            top = child
            pages.root.tops[slot] = child.number
        }
    }

    private func remove(_ range: Range<Int>, from page: Page) throws {
        try pages.willChange(page)
        if page.height == 0 { return page.remove(range) }
        let first = page.locate(range.lowerBound)
        var index = first.index
        var start = first.rank
        var remaining = range.count
        while remaining > 0 {
            let entry = page.entries[index]
            let taken = min(remaining, entry.count - start)
            if taken == entry.count {
                try pages.discard(entry.child, height: page.height - 1)
                page.remove(index..<index + 1)
            } else {
                let child = try child(index, of: page)
                try remove(start..<start + taken, from: child)
                page.setCount(child.count, at: index)
                index += 1
            }
            start = 0
            remaining -= taken
        }
        if !page.entries.isEmpty { page.setKey(.empty, at: 0) }
        for shrunk in (first.index..<index).reversed() where shrunk < page.entries.count {
            try merge(shrunk, of: page)
        }
    }

    /// Merges a child with its neighbor, if it is nearly empty and both fit into one page.
    private func merge(_ index: Int, of parent: Page) throws {
        guard parent.entries.count > 1, try child(index, of: parent).bytes < pageBytes / 4 else { return }
        let first = min(index, parent.entries.count - 2)
        let left = try child(first, of: parent)
        let right = try child(first + 1, of: parent)
        guard left.number != right.number else { throw ExceededLimit.damagedTree }
        let separator = parent.entries[first + 1].key
        guard left.bytes + right.bytes + (left.height == 0 ? 0 : separator.count) <= pageBytes else { return }
        try pages.willChange(left)
        let end = left.entries.count
        left.replace(end..<end, with: right.entries)
        if left.height > 0 { left.setKey(separator, at: end) }
        try pages.delete(right.number)
        parent.remove(first + 1..<first + 2)
        parent.setCount(left.count, at: first)
    }
}
