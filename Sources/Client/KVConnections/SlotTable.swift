/// A table whose elements are found by a 32-bit number. The lower 16 bits are an index. The upper 16 bits are a
/// generation, so that an old number does not find a slot's new element.
///
/// A busy slot uses up its generations within seconds, and the response to an abandoned call can come later than that.
/// So such a slot rests until `restingCount` others have done the same, which takes about 2^26 elements.
struct SlotTable<Element: ~Copyable>: ~Copyable {
    static var maxCount: Int { 1 << 16 - restingCount }
    private static var restingCount: Int { 1 << 10 }

    private struct Slot: ~Copyable {
        var generation: UInt16
        /// In a free slot: the index of the next free slot, or -1.
        var nextFree: Int32
        var element: Element?
    }

    private var slots: UnsafeMutablePointer<Slot>
    private var capacity = 64
    /// The number of slots that have ever been used. Later slots are uninitialized.
    private var used = 0
    private var firstFree: Int32 = -1
    /// The indexes of the slots that rest, oldest first.
    private var resting: [Int] = []
    private(set) var count = 0

    init() {
        slots = .allocate(capacity: capacity)
    }

    deinit {
        slots.deinitialize(count: used)
        slots.deallocate()
    }

    /// Stores an element.
    /// - Returns: the element's number, or nil if the table is full.
    mutating func insert(_ element: consuming Element) -> UInt32? {
        guard count < Self.maxCount else { return nil }
        var index = Int(firstFree)
        if index >= 0 {
            firstFree = slots[index].nextFree
            slots[index].element = consume element
        } else {
            if used == capacity { grow() }
            index = used
            used += 1
            (slots + index).initialize(to: Slot(generation: 0, nextFree: -1, element: consume element))
        }
        count += 1
        return number(of: index)
    }

    /// Removes and returns an element. Returns nil if it was already removed.
    mutating func remove(_ number: UInt32) -> Element? {
        guard let index = index(of: number) else { return nil }
        return take(index)
    }

    /// Removes the elements for which `predicate` holds, and passes each to `body`. `predicate` may modify the elements
    /// that it keeps.
    mutating func removeAll(
        where predicate: (_ number: UInt32, inout Element) -> Bool,
        _ body: (consuming Element) -> Void
    ) {
        for index in 0..<used {
            guard slots[index].element != nil, predicate(number(of: index), &slots[index].element!) else { continue }
            body(take(index)!)
        }
    }

    private func number(of index: Int) -> UInt32 { UInt32(slots[index].generation) << 16 | UInt32(index) }

    private func index(of number: UInt32) -> Int? {
        let index = Int(number & 0xffff)
        guard index < used, slots[index].generation == UInt16(number >> 16), slots[index].element != nil else {
            return nil
        }
        return index
    }

    private mutating func take(_ index: Int) -> Element? {
        slots[index].generation &+= 1
        if slots[index].generation == 0 { resting.append(index) } else { free(index) }
        if resting.count > Self.restingCount { free(resting.removeFirst()) }
        count -= 1
        return slots[index].element.take()
    }

    private mutating func free(_ index: Int) {
        slots[index].nextFree = firstFree
        firstFree = Int32(index)
    }

    private mutating func grow() {
        let larger = UnsafeMutablePointer<Slot>.allocate(capacity: 2 * capacity)
        larger.moveInitialize(from: slots, count: used)
        slots.deallocate()
        slots = larger
        capacity *= 2
    }
}

// The table is the only owner of its memory, so it can safely be sent to another thread.
extension SlotTable: @unchecked Sendable where Element: Sendable, Element: ~Copyable {}
