import KVCore
import Synchronization

/// Sorts keys into numbered groups. A pool sums up the memory of each group, and a store counts the live records of the
/// first groups. The store's owner decides what a group means.
package struct KeyGroups: Sendable {
    /// No key is in a group.
    package static let none = KeyGroups(counted: 0) { _ in nil }
    static var maxCount: Int { 160 }

    fileprivate let count: Int
    fileprivate let group: @Sendable (UnsafeRawBufferPointer) -> Int?

    /// - Parameters:
    ///   - counted: the number of groups whose records the store counts.
    ///   - group: returns a key's group, which is below 160, or nil if it is in none. It must always give the same
    ///     answer for a key, and be quick: it runs under a stripe's lock when a record is added, resized or removed.
    package init(counted: Int, group: @escaping @Sendable (_ key: UnsafeRawBufferPointer) -> Int?) {
        count = counted
        self.group = group
    }
}

/// The memory that each of the `KeyGroups` takes in all stores of a pool. The struct is an unmanaged reference.
struct GroupBytes {
    /// Two words for each group: the bytes of its live records, and of its tombstones.
    private let words = UnsafeMutablePointer<Atomic<Int>>.allocate(capacity: 2 * KeyGroups.maxCount)

    init() { for index in 0..<2 * KeyGroups.maxCount { (words + index).initialize(to: Atomic(0)) } }

    func deallocate() { words.deallocate() }

    func counter(of group: Int, _ kind: RecordKind) -> UnsafeMutablePointer<Atomic<Int>> {
        precondition(group >= 0 && group < KeyGroups.maxCount, "the pool has no such group of keys")
        return words + 2 * group + (kind == .live ? 0 : 1)
    }
}

/// How many live records a store has in each of its `KeyGroups`.
///
/// The struct is an unmanaged reference of one word, so that it fits into a stripe's cache line. Its counters are
/// atomic, because all stripes of a store share them.
struct GroupCounts {
    private struct State {
        let groups: KeyGroups
        let bytes: GroupBytes
        /// Two words for each group: its keys without a deadline, and those with one.
        let words: UnsafeMutablePointer<Atomic<Int>>
    }

    private let state = UnsafeMutablePointer<State>.allocate(capacity: 1)

    init(_ groups: KeyGroups, bytes: GroupBytes) {
        let words = UnsafeMutablePointer<Atomic<Int>>.allocate(capacity: 2 * groups.count)
        for index in 0..<2 * groups.count { (words + index).initialize(to: Atomic(0)) }
        state.initialize(to: State(groups: groups, bytes: bytes, words: words))
    }

    func deallocate() {
        state.pointee.words.deallocate()
        state.deinitialize(count: 1)
        state.deallocate()
    }

    subscript(group: Int) -> (keys: Int, expiring: Int) {
        let expiring = counter(of: group, expires: true).pointee.load(ordering: .relaxed)
        return (counter(of: group, expires: false).pointee.load(ordering: .relaxed) + expiring, expiring)
    }

    /// Counts a record if `amount` is 1, or subtracts it if `amount` is -1.
    @inline(__always)
    func add(_ amount: Int, key: UnsafeRawBufferPointer, _ header: StoredRecordHeader) {
        guard let group = state.pointee.groups.group(key) else { return }
        let bytes = MemoryPool.bytesOfRecord(key: key.count, value: Int(header.valueCount))
        state.pointee.bytes.counter(of: group, header.kind).pointee.wrappingAdd(amount * bytes, ordering: .relaxed)
        guard header.isLive, group < state.pointee.groups.count else { return }
        counter(of: group, expires: header.deadline != 0).pointee.wrappingAdd(amount, ordering: .relaxed)
    }

    /// Counts the growth of a live record's value.
    @inline(never)
    func resize(key: UnsafeRawBufferPointer, by bytes: Int) {
        guard let group = state.pointee.groups.group(key) else { return }
        state.pointee.bytes.counter(of: group, .live).pointee.wrappingAdd(bytes, ordering: .relaxed)
    }

    /// Moves a live record that has gained or lost its deadline to the other counter.
    @inline(never)
    func move(key: UnsafeRawBufferPointer, expires: Bool) {
        guard let group = state.pointee.groups.group(key), group < state.pointee.groups.count else { return }
        counter(of: group, expires: !expires).pointee.wrappingSubtract(1, ordering: .relaxed)
        counter(of: group, expires: expires).pointee.wrappingAdd(1, ordering: .relaxed)
    }

    private func counter(of group: Int, expires: Bool) -> UnsafeMutablePointer<Atomic<Int>> {
        precondition(group >= 0 && group < state.pointee.groups.count, "the store has no such group of keys")
        return state.pointee.words + 2 * group + (expires ? 1 : 0)
    }
}
