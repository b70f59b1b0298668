import KVRedisCommands
import KVRedisKeys
import KVWire

/// A record's new value, or its deletion.
struct RecordChange: Sendable {
    var key: [UInt8]
    var value: [UInt8]?
    var deadline: ContinuousClock.Instant?

    var bytes: Int { key.count + (value?.count ?? 0) }

    /// An expired value is a delete, or an older copy would stay (rule M2 of docs/internals/change-capture.md).
    func operation(at now: ContinuousClock.Instant) -> TransactRequest.Operation {
        guard let value else { return .delete(key) }
        guard let deadline else { return .set(key, to: value) }
        let ttl = Int64(clamping: (deadline - now).attoseconds / 1_000_000_000_000_000 + 1)
        return deadline > now ? .set(key, to: value, ttlMilliseconds: ttl) : .delete(key)
    }
}

extension RecordChange {
    init(_ record: ShardValue, arrivedAt now: ContinuousClock.Instant) {
        self.init(key: record.key, value: record.deleted ? nil : record.value)
        if record.ttlMillisecondsRemaining > 0 { deadline = now + .milliseconds(record.ttlMillisecondsRemaining) }
    }
}

/// The newest change of each key, in the order in which the keys came first.
struct ChangeSet {
    private(set) var changes: [RecordChange] = []
    private var indices: [KeyDigest: Int] = [:]

    mutating func add(_ change: RecordChange) {
        let digest = change.key.withUnsafeBytes(KeyDigest.init)
        if let index = indices[digest] {
            changes[index] = change
        } else {
            indices[digest] = changes.count
            changes.append(change)
        }
    }
}

/// Turns the records of an ordinary database into those of a sharded one. It does no I/O.
///
/// The pages of a large collection belong in the slot of the key that its root names, which RENAME changes. So they are
/// kept here. Roots are written last, because the collector would free a tree whose key is late (M3).
struct ShardedRecords {
    private struct Tree {
        var root: [UInt8]?
        /// By their keys without the hash tag.
        var pages: [[UInt8]: [UInt8]] = [:]
        /// The pages that were written or deleted since `takePages`.
        var changed: Set<[UInt8]> = []
        /// The slot that has the pages.
        var slot: Int?
    }

    private let database: Int
    private var tags: [Int: [UInt8]] = [:]
    private var trees: [TreeID: Tree] = [:]
    private var changedTrees: Set<TreeID> = []

    init(of database: Int) { self.database = database }

    /// Whether a record is a key, a root or a page of this database, in this layout. Scripts stay where they are.
    static func isData(_ key: [UInt8], of database: Int, inSlots: Bool) -> Bool {
        key.withUnsafeBytes { key in
            guard let group = RecordGroup(ofRecord: key), group.database == database, group.isInSlot == inSlots else {
                return false
            }
            return group.kind == .key || TreeRecordKey(key) != nil
        }
    }

    /// Returns the change of a key in its slot. A root or a page is kept instead.
    mutating func convert(_ change: RecordChange) -> RecordChange? {
        let name = Array(change.key.drop { $0 != UInt8(ascii: "}") }.dropFirst())
        guard let record = change.key.withUnsafeBytes(TreeRecordKey.init) else {
            let slot = name.dropFirst().withUnsafeBytes(HashSlot.of(key:))
            return RecordChange(key: tag(of: slot) + name, value: change.value, deadline: change.deadline)
        }
        changedTrees.insert(record.id)
        if record.isRoot {
            trees[record.id, default: Tree()].root = change.value
        } else {
            trees[record.id, default: Tree()].pages[name] = change.value
            trees[record.id]?.changed.insert(name)
        }
        return nil
    }

    /// The changes that bring the pages in the slots up to date. Call it after whole snapshots.
    mutating func takePages() -> [RecordChange] {
        var changes: [RecordChange] = []
        for id in exchange(&changedTrees, with: []) {
            guard var tree = trees.removeValue(forKey: id) else { continue }
            let slot = tree.root?.withUnsafeBytes(TreeRoot.init(decoding:))?.owner.withUnsafeBytes(HashSlot.of(key:))
            if slot != tree.slot { tree.changed.formUnion(tree.pages.keys) }
            for name in exchange(&tree.changed, with: []) {
                if let old = tree.slot, old != slot { changes.append(RecordChange(key: tag(of: old) + name)) }
                if let slot { changes.append(RecordChange(key: tag(of: slot) + name, value: tree.pages[name])) }
            }
            tree.slot = slot
            if slot != nil { trees[id] = tree }
        }
        return Self.ordered(changes)
    }

    var roots: [RecordChange] {
        let changes = trees.map { id, tree in
            let prefix = RecordSpace.tree.prefix(in: RedisPartition(sharded: database, slot: tree.slot))
            return RecordChange(key: prefix + id.rootName, value: tree.root)
        }
        return Self.ordered(changes)
    }

    /// A fixed order, so that a simulation can replay it.
    private static func ordered(_ changes: [RecordChange]) -> [RecordChange] {
        changes.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    private mutating func tag(of slot: Int) -> [UInt8] {
        if let known = tags[slot] { return known }
        let tag = RedisPartition(sharded: database, slot: slot).tag
        tags[slot] = tag
        return tag
    }
}
