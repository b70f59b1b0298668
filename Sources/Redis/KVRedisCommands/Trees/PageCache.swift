import KVRedisKeys

/// The large collections that one Run (a batch of commands) or one script uses. Each page is decoded when it is first
/// needed, and each changed page is encoded once, by `flush`.
///
/// After an error the changed pages may contradict each other. They must then be dropped, together with the Run.
final class PageCache {
    /// Returns the record with this name in `RecordSpace.tree`. Its bytes must outlive the cache.
    typealias Reader = (_ name: Bytes) -> Bytes?
    /// Sets a record of `RecordSpace.tree`, or deletes it if the value is nil.
    typealias Writer = (_ name: Bytes, _ value: Bytes?) -> Void

    // These bound the memory of decoded pages. Beyond the first, leaves that are only read are no longer kept.
    private static var maxKeptEntries: Int { 1 << 18 }
    private static var maxChangedEntries: Int { 1 << 19 }
    private static var blockBytes: Int { 4 << 10 }

    let shape: TreeShape
    let read: Reader
    /// The keyspace from which `read` gets its records, if any. In a script's worker each one costs a round trip.
    let source: (any Keyspace)?
    private let budget: WorkBudget?
    private let maxValueBytes: Int

    private var trees: [TreeID: TreePages] = [:]
    /// The values of `trees` in the order of their first use, so that the order of writes is reproducible.
    private var order: [TreePages] = []
    private var nextIndex: UInt16 = 0
    private var keptEntries = 0
    private var changedEntries = 0
    private var changedPages = 0
    /// An arena for the keys and values of new entries.
    private var blocks: [UnsafeMutableRawBufferPointer] = []
    private var freeBytes = 0
    private var copiedBytes = 0

    /// - Parameter budget: nil if the work is not limited.
    init(
        shape: TreeShape,
        maxValueBytes: Int,
        budget: WorkBudget?,
        source: (any Keyspace)? = nil,
        read: @escaping Reader
    ) {
        var shape = shape
        shape.pageBytes = min(shape.pageBytes, maxValueBytes / 4)
        self.shape = shape
        self.maxValueBytes = maxValueBytes
        self.budget = budget
        self.source = source
        self.read = read
    }

    deinit { for block in blocks { block.deallocate() } }

    var hasChanges: Bool { order.contains(where: \.hasChanges) }
    /// Whether so much has changed that a Run should end after the current command, unless it is atomic.
    var isFull: Bool { changedPages * shape.pageBytes + copiedBytes >= maxValueBytes / 4 }

    /// Returns nil if the root record is missing or damaged.
    func tree(_ id: TreeID) throws -> TreePages? {
        if let known = trees[id] { return known }
        let record = id.rootName.withUnsafeBytes(read)
        // A keyspace that has used up the budget finds nothing, which is no sign of damage.
        try spend(32 + (record?.count ?? 0))
        return record.flatMap(TreeRoot.init(decoding:)).map { keep(TreePages(id, $0, isNew: false, in: self)) }
    }

    /// Returns the collection to which the head of `key` refers.
    func collection(_ id: TreeID, of type: ValueType, at key: Bytes) throws -> LargeCollection {
        guard let pages = try tree(id), pages.root.type == type, pages.root.owner.withUnsafeBytes(key.equals) else {
            throw ExceededLimit.damagedTree
        }
        return try LargeCollection(pages)
    }

    /// Creates the root of a collection. Its id consists of the Run's version and an index that no earlier script or
    /// command of the Run has used.
    func makeTree(of type: ValueType, at key: Bytes, version: UInt64) throws -> TreePages {
        var id: TreeID
        repeat {
            guard nextIndex < .max else { throw ExceededLimit(.work) }
            id = TreeID(version: version, index: nextIndex)
            nextIndex += 1
        } while id.rootName.withUnsafeBytes(read) != nil
        return keep(TreePages(id, TreeRoot(owner: Array(key), type: type), isNew: true, in: self))
    }

    /// Writes all changes. The cache must not be used afterwards.
    func flush(to write: Writer) throws(ExceededLimit) {
        var isTooLarge = false
        for tree in order {
            tree.flush { name, value in
                if value?.count ?? 0 > maxValueBytes { isTooLarge = true } else { write(name, value) }
            }
        }
        if isTooLarge { throw ExceededLimit(.value, maxValueBytes) }
    }

    private func keep(_ tree: TreePages) -> TreePages {
        trees[tree.id] = tree
        order.append(tree)
        return tree
    }

    // MARK: Work and memory

    func spend(_ steps: Int) throws { try budget?.spend(steps) }

    /// Whether there is memory to keep a page that has only been read.
    func admits(_ page: Page) -> Bool {
        keptEntries += page.entries.count + 4
        return page.height > 0 || keptEntries <= Self.maxKeptEntries
    }

    func noteChange(pages: Int, entries: Int) throws {
        changedPages += pages
        changedEntries += entries + 4 * pages
        guard changedEntries <= Self.maxChangedEntries else { throw ExceededLimit(.work) }
    }

    /// Copies bytes into memory that lives as long as the cache. A script's arguments do not.
    func copy(_ bytes: Bytes) throws -> Bytes {
        if bytes.isEmpty { return .empty }
        copiedBytes += bytes.count
        guard copiedBytes / 4 <= maxValueBytes else { throw ExceededLimit(.work) }
        if bytes.count > freeBytes {
            freeBytes = max(bytes.count, Self.blockBytes)
            blocks.append(.allocate(byteCount: freeBytes, alignment: 1))
        }
        let copy = UnsafeMutableRawBufferPointer(
            rebasing: blocks[blocks.count - 1].suffix(freeBytes).prefix(bytes.count)
        )
        copy.copyMemory(from: bytes)
        freeBytes -= bytes.count
        return Bytes(copy)
    }
}

/// The root and the cached pages of one large collection.
final class TreePages {
    let id: TreeID
    unowned let cache: PageCache
    var root: TreeRoot

    /// The root as it is stored, or nil for a new collection.
    private let storedRoot: TreeRoot?
    private var pages: [Int: Page] = [:]
    private var changed: [Page] = []
    /// The newest leaf for which the cache had no room.
    private var lastRead: Page?

    fileprivate init(_ id: TreeID, _ root: TreeRoot, isNew: Bool, in cache: PageCache) {
        self.id = id
        self.root = root
        storedRoot = isNew ? nil : root
        self.cache = cache
    }

    var hasChanges: Bool { !changed.isEmpty || root != storedRoot }

    func page(_ number: Int) throws -> Page {
        try cache.spend(4)
        if let known = pages[number] {
            guard !known.isDeleted else { throw ExceededLimit.damagedTree }
            return known
        }
        if let lastRead, lastRead.number == number { return lastRead }
        let record = id.name(ofPage: number).withUnsafeBytes(cache.read)
        try cache.spend(16)
        let page = try Page(number: number, decoding: record ?? .empty)
        try cache.spend(page.entries.count)
        if cache.admits(page) { pages[number] = page } else { lastRead = page }
        return page
    }

    /// Says that these pages will be needed soon.
    func prefetch(_ numbers: some Sequence<Int>) {
        cache.source?.prefetch(pages: numbers.filter { pages[$0] == nil }.map(id.name(ofPage:)))
    }

    /// Call this before changing a page.
    func willChange(_ page: Page) throws {
        guard !page.isChanged else { return }
        page.isChanged = true
        pages[page.number] = page
        changed.append(page)
        try cache.noteChange(pages: 1, entries: page.entries.count)
        try cache.spend(64 + page.entries.count)
    }

    func add(height: Int) throws -> Page {
        let page = Page(number: root.nextPage, height: height)
        root.nextPage += 1
        try willChange(page)
        return page
    }

    func delete(_ number: Int) throws {
        let page = pages[number] ?? Page(number: number, height: 0)
        page.isDeleted = true
        try willChange(page)
    }

    /// Gives up a page and everything below it. A leaf is deleted at once, and the `TreeCollector` deletes the others.
    func discard(_ number: Int, height: Int) throws {
        if height == 0 { return try delete(number) }
        guard root.detached.count < TreeRoot.maxDetachedPages / 2 else { throw ExceededLimit(.work) }
        root.detached.append(number)
    }

    fileprivate func flush(to write: PageCache.Writer) {
        for page in changed {
            id.name(ofPage: page.number).withUnsafeBytes { name in
                if page.isDeleted { return write(name, nil) }
                page.withRecord { if !$0.equals(page.stored) { write(name, $0) } }
            }
        }
        guard root != storedRoot else { return }
        id.rootName.withUnsafeBytes { name in
            if root.isEmpty { return write(name, nil) }
            root.encoded.withUnsafeBytes { write(name, $0) }
        }
    }
}
