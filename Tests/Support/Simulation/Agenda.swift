/// The simulated world's events, in the order of their times; those of one time in the order they were planned.
struct Agenda {
    /// A function that is itself an array's element is wrapped anew on each way in and out.
    struct Slot {
        /// That of the code which has planned the event.
        var context: Steps.Context?
        var action: () -> Void = {}
    }

    /// Only integers, so that the heap moves it without counting references.
    private struct Event {
        var time: UInt64
        var number: UInt64
        /// Its index in `slots`.
        var slot: Int

        func precedes(_ other: Event) -> Bool { time == other.time ? number < other.number : time < other.time }
    }

    private var heap: [Event] = []
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var lastNumber: UInt64 = 0

    /// - Parameter rank: events with a rank come after the others of their time, in the order of their ranks.
    mutating func plan(at time: UInt64, rank: UInt64? = nil, _ slot: Slot) {
        lastNumber += 1
        let number = rank.map { $0 | 1 << 63 } ?? lastNumber
        let event = Event(time: time, number: number, slot: freeSlots.popLast() ?? slots.count)
        if event.slot == slots.count { slots.append(Slot()) }
        slots[event.slot] = slot
        var child = heap.count
        heap.append(event)
        while child > 0, event.precedes(heap[(child - 1) / 2]) {
            heap[child] = heap[(child - 1) / 2]
            child = (child - 1) / 2
        }
        heap[child] = event
    }

    /// The next event that is due at `time` at the latest.
    mutating func next(until time: UInt64) -> (time: UInt64, slot: Slot)? {
        guard let first = heap.first, first.time <= time else { return nil }
        let last = heap.removeLast()
        if !heap.isEmpty { replaceFirst(with: last) }
        let slot = slots[first.slot]
        slots[first.slot] = Slot()
        freeSlots.append(first.slot)
        return (first.time, slot)
    }

    private mutating func replaceFirst(with event: Event) {
        var parent = 0
        while 2 * parent + 1 < heap.count {
            var least = 2 * parent + 1
            if least + 1 < heap.count, heap[least + 1].precedes(heap[least]) { least += 1 }
            guard heap[least].precedes(event) else { break }
            heap[parent] = heap[least]
            parent = least
        }
        heap[parent] = event
    }
}
