import Synchronization

/// Sorts keys into numbered groups, whose live records a store counts. The store's owner decides what a group means.
package struct KeyGroups: Sendable {
    /// No key is in a group.
    package static let none = KeyGroups(count: 0) { _ in nil }

    fileprivate let count: Int
    fileprivate let group: @Sendable (UnsafeRawBufferPointer) -> Int?

    /// - Parameter group: returns a key's group in `0..<count`, or nil if it is in none. It must always give the same
    ///   answer for a key, and be quick: it runs under a stripe's lock whenever a record is added or removed.
    package init(count: Int, group: @escaping @Sendable (_ key: UnsafeRawBufferPointer) -> Int?) {
        self.count = count
        self.group = group
    }
}

/// How many live records a store has in each of its `KeyGroups`.
///
/// The struct is an unmanaged reference of one word, so that it fits into a stripe's cache line. Its counters are
/// atomic, because all stripes of a store share them.
struct GroupCounts {
    private struct State {
        let groups: KeyGroups
        /// Two words for each group: its keys without a deadline, and those with one.
        let words: UnsafeMutablePointer<Atomic<Int>>
    }

    private let state = UnsafeMutablePointer<State>.allocate(capacity: 1)

    init(_ groups: KeyGroups) {
        let words = UnsafeMutablePointer<Atomic<Int>>.allocate(capacity: 2 * groups.count)
        for index in 0..<2 * groups.count { (words + index).initialize(to: Atomic(0)) }
        state.initialize(to: State(groups: groups, words: words))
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

    /// Counts a live record if `amount` is 1, or subtracts it if `amount` is -1.
    @inline(__always)
    func add(_ amount: Int, key: UnsafeRawBufferPointer, expires: Bool) {
        guard let group = state.pointee.groups.group(key) else { return }
        counter(of: group, expires: expires).pointee.wrappingAdd(amount, ordering: .relaxed)
    }

    /// Moves a live record that has gained or lost its deadline to the other counter.
    @inline(never)
    func move(key: UnsafeRawBufferPointer, expires: Bool) {
        add(-1, key: key, expires: !expires)
        add(1, key: key, expires: expires)
    }

    private func counter(of group: Int, expires: Bool) -> UnsafeMutablePointer<Atomic<Int>> {
        precondition(group >= 0 && group < state.pointee.groups.count, "the store has no such group of keys")
        return state.pointee.words + 2 * group + (expires ? 1 : 0)
    }
}
