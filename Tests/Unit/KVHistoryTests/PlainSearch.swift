import KVHistory

/// Tries every order of the operations on one key: what linearizable means, word by word.
struct PlainSearch {
    /// What may happen once; `mustHappen` = it has to.
    private struct Event: Hashable {
        var span: Span
        var expected: [UInt8]??
        var value: [UInt8]?
        var isRead = false
        var mustHappen = true
    }

    private var events: [Event] = []

    init(_ operations: [Operation], losses: [Span] = []) {
        for loss in losses { events.append(Event(span: loss, value: nil, mustHappen: false)) }
        for operation in operations where operation.outcome != .failed {
            switch operation.action {
            case .read(let value): events.append(Event(span: operation.span, value: value, isRead: true))
            case .write(let value, let condition):
                let isKnown = operation.outcome == .done
                let expected: [UInt8]?? =
                    switch condition {
                    case .none: .none
                    case .absent: .some(nil)
                    case .value(let value): .some(value)
                    }
                events.append(Event(span: operation.span, expected: expected, value: value, mustHappen: isKnown))
                if operation.ttlMilliseconds > 0 {
                    let end = operation.span.begin + operation.ttlMilliseconds * 1000
                    events.append(Event(span: Span(end, Span.never), expected: value, value: nil, mustHappen: false))
                }
            }
        }
    }

    var hasOrder: Bool {
        var tried: Set<State> = []
        return extend(State(left: Set(events.indices), value: nil), &tried)
    }

    private struct State: Hashable {
        var left: Set<Int>
        var value: [UInt8]?
    }

    private func extend(_ state: State, _ tried: inout Set<State>) -> Bool {
        let due = state.left.filter { events[$0].mustHappen }
        if due.isEmpty { return true }
        guard tried.insert(state).inserted else { return false }
        return state.left.contains { index in
            let event = events[index]
            if due.contains(where: { events[$0].span.precedes(event.span) }) { return false }
            let done = Set(events.indices).subtracting(state.left)
            if done.contains(where: { event.span.precedes(events[$0].span) }) { return false }
            if event.isRead ? event.value != state.value : event.expected.map({ $0 != state.value }) ?? false {
                return false
            }
            return extend(State(left: state.left.subtracting([index]), value: event.value), &tried)
        }
    }
}
