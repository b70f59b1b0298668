/// All members of a shard have lost their memory, or a map gave the shard to no node.
package struct Loss: Sendable, Hashable {
    /// The records with which the shard goes on.
    package enum Remains: Sendable, Hashable {
        case nothing
        /// Each key has one of its earlier values, or none.
        case older
        /// The disks had all durable writes.
        case all
    }

    package var shard: Int
    /// From when the memory may have been gone until the shard had a new view.
    package var span: Span
    package var remains: Remains
    /// The servers' clocks were so wrong that the shard's new floor may be below calls that it had executed.
    package var repeatsCalls: Bool

    package init(shard: Int, span: Span, remains: Remains = .nothing, repeatsCalls: Bool = false) {
        self.shard = shard
        self.span = span
        self.remains = remains
        self.repeatsCalls = repeatsCalls
    }

    /// Lets each write of one key that was under way take effect a second time, if the loss `repeatsCalls`. Nobody can
    /// tell which of the two a later caller saw, so those sightings prove nothing.
    func allowingRepeats(_ operations: [Operation]) -> [Operation] {
        func mayRepeat(_ operation: Operation) -> Bool {
            guard case .write(_, let condition) = operation.action else { return false }
            // Its first effect may be what the condition failed at.
            return (operation.outcome != .failed || condition != .none) && !operation.span.precedes(span)
                && !span.precedes(operation.span)
        }
        guard repeatsCalls else { return operations }
        let values = Set(operations.filter(mayRepeat).compactMap(\.value))
        return operations.flatMap { operation -> [Operation] in
            let isLater = !operation.span.precedes(span)
            guard case .write(let value, var condition) = operation.action else {
                return isLater && operation.value.map(values.contains) == true ? [] : [operation]
            }
            if isLater, case .value(let expected) = condition, values.contains(expected) { condition = .none }
            var first = operation
            first.action = .write(value, condition)
            guard mayRepeat(operation) else { return [first] }
            (first.outcome, first.span.end, first.version) = (.unknown, Span.never, 0)
            var second = first
            second.action = .write(value.map { Self.again($0, after: span) }, condition)
            second.span.begin = max(operation.span.begin, span.begin)
            return [first, second]
        }
    }

    /// Lets each earlier write of one key come back under another value, if `older` records remain.
    func allowingOlderRecords(_ operations: [Operation]) -> [Operation] {
        guard remains == .older else { return operations }
        let loss = span
        var repeated: Set<[UInt8]> = []
        var separated: [Operation] = []
        for var operation in operations {
            // A condition may have held at a dropped primary, and failed at the next one.
            guard case .write(let value?, let condition) = operation.action,
                operation.outcome != .failed || condition != .none, !loss.precedes(operation.span)
            else {
                separated.append(operation)
                continue
            }
            repeated.insert(value)
            if !operation.span.precedes(loss), operation.outcome == .done { operation.outcome = .unknown }
            separated.append(operation)
            operation.outcome = .unknown
            // It may have expired since the first time.
            operation.ttlMilliseconds = min(1, operation.ttlMilliseconds)
            // An older disk brings a record back, whatever its condition was.
            operation.action = .write(Self.again(value, after: loss), .none)
            operation.span = Span(max(operation.span.begin, loss.begin), Span.never)
            separated.append(operation)
        }
        if repeated.isEmpty { return operations }
        return separated.compactMap { operation in
            guard case .read(let value?) = operation.action, repeated.contains(value) else {
                return Self.expecting(again: repeated, operation, after: loss)
            }
            if operation.span.precedes(loss) { return operation }
            // Of one that saw it meanwhile nobody can tell which it was.
            guard loss.precedes(operation.span) else { return nil }
            var operation = operation
            operation.action = .read(Self.again(value, after: loss))
            return operation
        }
    }

    private static func expecting(again repeated: Set<[UInt8]>, _ operation: Operation, after loss: Span) -> Operation {
        guard case .write(let value, .value(let expected)) = operation.action, repeated.contains(expected),
            loss.precedes(operation.span)
        else { return operation }
        var operation = operation
        operation.action = .write(value, .value(again(expected, after: loss)))
        return operation
    }

    /// A write can be under way at several losses: each repetition has a value of its own.
    private static func again(_ value: [UInt8], after loss: Span) -> [UInt8] {
        value + Array(" again after \(loss.begin)".utf8)
    }
}
