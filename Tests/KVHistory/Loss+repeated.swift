extension Loss {
    /// A write that was under way when all records were lost can take effect before that and, by its next attempt,
    /// after it. So it counts as two writes of two values, each of which may have happened. So does every earlier
    /// write, where older records were left.
    package static func separate(_ operations: [Operation], by losses: [Loss]) -> [Operation] {
        losses.sorted { $0.span.begin < $1.span.begin }.reduce(operations) { $1.separate($0) }
    }

    private func separate(_ operations: [Operation]) -> [Operation] {
        let loss = span
        var repeated: Set<[UInt8]> = []
        var separated: [Operation] = []
        for var operation in operations {
            guard case .write(let value?, let condition) = operation.action, operation.outcome != .failed,
                leavesOlder || !operation.span.precedes(loss), !loss.precedes(operation.span)
            else {
                separated.append(operation)
                continue
            }
            repeated.insert(value)
            if !operation.span.precedes(loss) { operation.outcome = .unknown }
            separated.append(operation)
            operation.outcome = .unknown
            // It may have expired since the first time.
            operation.ttlMilliseconds = min(1, operation.ttlMilliseconds)
            // An older disk brings a record back, whatever its condition was.
            operation.action = .write(Self.again(value, after: loss), leavesOlder ? .none : condition)
            operation.span.begin = max(operation.span.begin, loss.begin)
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
