import KVClient
import Synchronization

/// A clock that moves from one event to the next, in the thread that runs it.
final class TestWorld: ClientTime {
    private struct Event {
        let time: UInt64
        let number: Int
        let body: @Sendable () -> Void
    }

    private struct State {
        var now: UInt64 = 1_000_000
        var lastNumber = 0
        /// The next one is the last.
        var events: [Event] = []
        var cancelled: Set<Int> = []
        var wallOffset: UInt64 = 1_800_000_000_000
    }

    private let state = Mutex(State())

    /// In microseconds.
    var monotonicMicroseconds: UInt64 { state.withLock { $0.now } }
    var wallMilliseconds: UInt64 { state.withLock { $0.now / 1000 + $0.wallOffset } }

    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        after(microseconds: milliseconds * 1000, body)
    }

    @discardableResult
    func after(microseconds: UInt64, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        let number = state.withLock { state in
            state.lastNumber += 1
            let event = Event(time: state.now + microseconds, number: state.lastNumber, body: body)
            var (low, high) = (0, state.events.count)
            while low < high {
                let middle = (low + high) / 2
                if state.events[middle].time > event.time { low = middle + 1 } else { high = middle }
            }
            state.events.insert(event, at: low)
            return event.number
        }
        return { self.state.withLock { _ = $0.cancelled.insert(number) } }
    }

    /// Lets events happen until `isDone`.
    /// - Returns: false if the events ran out before `isDone` became true.
    @discardableResult
    func run(until isDone: () -> Bool = { false }) -> Bool {
        while !isDone() { if !step() { return false } }
        return true
    }

    /// Lets the next event happen, if there is one.
    func step() -> Bool {
        let event = state.withLock { state -> Event? in
            while let event = state.events.popLast() {
                if state.cancelled.remove(event.number) != nil { continue }
                state.now = event.time
                return event
            }
            return nil
        }
        event?.body()
        return event != nil
    }

    /// Lets so much time pass, with all that happens in it.
    func pass(milliseconds: UInt64) {
        let isOver = Mutex(false)
        after(microseconds: milliseconds * 1000) { isOver.withLock { $0 = true } }
        run { isOver.withLock { $0 } }
    }
}
