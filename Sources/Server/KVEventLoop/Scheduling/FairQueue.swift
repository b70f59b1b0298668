/// An element's standing in a `FairQueue`.
struct FairQueueState {
    /// The virtual time at which the element's next turn is due, in nanoseconds. It grows by the time that it uses.
    var due: UInt64 = 0
    /// Decides between elements that are due at the same time: the lower number goes first.
    let number: UInt64
    fileprivate var index = -1

    init(number: UInt64) { self.number = number }

    var isQueued: Bool { index >= 0 }
}

protocol FairQueueElement {
    var share: FairQueueState { get nonmutating set }
}

/// Start-time fair queuing (Goyal, Vin and Cheng, 1996): the element that has used the least time goes next. An idle
/// element saves up nothing, because it returns at the virtual time of the element that was served last.
///
/// It is a binary heap whose elements know their positions, so that any of them can leave in logarithmic time.
struct FairQueue<Element: FairQueueElement>: ~Copyable {
    /// When the element that was served last was due.
    private(set) var virtualTime: UInt64 = 0
    private var heap = UnsafeMutableBufferPointer<Element>.allocate(capacity: 16)
    private(set) var count = 0

    deinit {
        heap[..<count].deinitialize()
        heap.deallocate()
    }

    var isEmpty: Bool { count == 0 }
    var first: Element? { isEmpty ? nil : heap[0] }

    mutating func insert(_ element: Element) {
        if count == heap.count { grow() }
        element.share.due = max(element.share.due, virtualTime)
        heap.initializeElement(at: count, to: element)
        element.share.index = count
        count += 1
        if count > 1 { settle(element, from: count - 1) }
    }

    /// Removes the first element in order to serve it.
    mutating func next() -> Element? {
        guard let first else { return nil }
        virtualTime = first.share.due
        remove(first)
        return first
    }

    mutating func remove(_ element: Element) {
        let index = element.share.index
        element.share.index = -1
        count -= 1
        let last = heap.moveElement(from: count)
        if index < count { settle(last, from: index) }
    }

    /// Moves an element up or down from a vacant position to where it belongs.
    private func settle(_ element: Element, from start: Int) {
        var index = start
        while index > 0, case let parent = (index - 1) / 2, Self.precedes(element, heap[parent]) {
            place(heap[parent], at: index)
            index = parent
        }
        while case var child = 2 * index + 1, child < count {
            if child + 1 < count, Self.precedes(heap[child + 1], heap[child]) { child += 1 }
            guard Self.precedes(heap[child], element) else { break }
            place(heap[child], at: index)
            index = child
        }
        place(element, at: index)
    }

    private func place(_ element: Element, at index: Int) {
        heap[index] = element
        element.share.index = index
    }

    private static func precedes(_ one: Element, _ other: Element) -> Bool {
        (one.share.due, one.share.number) < (other.share.due, other.share.number)
    }

    private mutating func grow() {
        let larger = UnsafeMutableBufferPointer<Element>.allocate(capacity: 2 * count)
        _ = larger.moveInitialize(fromContentsOf: heap)
        heap.deallocate()
        heap = larger
    }
}
