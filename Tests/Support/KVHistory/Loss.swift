/// All members of a shard have lost their memory, or a map gave the shard to no node.
package struct Loss: Sendable, Hashable {
    /// The records with which the shard goes on.
    package enum Remains: Sendable, Hashable {
        case nothing
        /// Each key has one of its earlier values, or none. This is for observers that cannot see the replication log.
        case older
        /// By the end of the span these keys have these values, or none. No write of another key is undone.
        case exactly([[UInt8]: [UInt8]?], isInconsistent: Bool)
        /// The recovery has reported a loss, but another has replaced it before its first entry. Only reads within its
        /// own time can have seen its copy, and it has undone no write.
        case superseded
        /// No write is undone.
        case all

        /// Whether the shard may have a part of a transaction.
        var mayBeInconsistent: Bool {
            if case .exactly(_, let isInconsistent) = self { return isInconsistent }
            return self == .older || self == .superseded
        }

        /// Whether the key may have lost a write.
        func concerns(_ key: [UInt8]) -> Bool {
            if case .exactly(let values, _) = self { values[key] != nil } else { self != .all }
        }
    }

    package var shard: Int
    /// From when the memory may have been gone until the shard had a new view.
    package var span: Span
    package var remains: Remains
    /// The servers' clocks were so wrong that the shard's new cutoff may be below calls that it had executed.
    package var repeatsCalls: Bool
    /// When the new view was written, if the span goes on until its first entry. Its member may answer reads meanwhile.
    package var viewWrittenAt: UInt64?

    private static let repeatSuffix = " again"

    /// Each key gets its remaining value at one instant in this time.
    private var moment: Span { Span(viewWrittenAt ?? span.end, span.end) }

    package init(shard: Int, span: Span, remains: Remains = .nothing, repeatsCalls: Bool = false) {
        self.shard = shard
        self.span = span
        self.remains = remains
        self.repeatsCalls = repeatsCalls
    }

    /// Lets each write of one key that was under way take effect a second time, if the loss `repeatsCalls`. Nobody can
    /// tell which of the two a later caller saw, so those sightings prove nothing.
    package func allowingRepeats(_ operations: [Operation]) -> [Operation] {
        func mayRepeat(_ operation: Operation) -> Bool {
            // A write takes effect once more for each loss. Repeating its repeats too would double them each time.
            guard case .write(_, let condition) = operation.action, !operation.client.hasSuffix(Self.repeatSuffix)
            else { return false }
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
            second.client += Self.repeatSuffix
            second.action = .write(value.map { Self.again($0, after: span) }, condition)
            second.span.begin = max(operation.span.begin, span.begin)
            return [first, second]
        }
    }

    /// The value that the loss has given a key. It is nil if it is not known, or the loss has left the key alone.
    private func value(of key: [UInt8]) -> [UInt8]?? {
        if case .exactly(let values, _) = remains { values[key] } else { nil }
    }

    /// Makes the recovery a write of the key, if it has changed the key. No two writes have the same value, so that
    /// value gets a new name from then on. For several losses, begin with the last.
    func addingRollback(of key: [UInt8], to operations: [Operation]) -> [Operation] {
        guard let remaining = value(of: key) else { return operations }
        var write = Operation(client: "recovery", key: key, action: .write(nil, .none), span: moment)
        guard let value = remaining else { return operations + [write] }
        let renamed = value + Array(" since \(span.end)".utf8)
        var result = operations.compactMap { operation -> Operation? in
            if operation.span.precedes(moment) { return operation }
            // An operation that was under way may have met the value before the recovery or after it.
            let isLater = moment.precedes(operation.span)
            var operation = operation
            if operation.action == .read(value) {
                guard isLater else { return nil }
                operation.action = .read(renamed)
            } else if case .write(let new, .value(value)) = operation.action {
                operation.action = .write(new, isLater ? .value(renamed) : .none)
            }
            return operation
        }
        if operations.contains(where: { $0.isWrite && $0.value == value && $0.ttlMilliseconds > 0 }) {
            // The value may have expired by now.
            result.append(write)
            (write.outcome, write.ttlMilliseconds) = (.unknown, 1)
        }
        write.action = .write(renamed, .none)
        return result + [write]
    }

    /// Whether the member of a superseded recovery may have answered this operation.
    func mayHaveAnswered(_ operation: Operation) -> Bool {
        remains == .superseded && !operation.isWrite && !operation.span.precedes(moment)
            && !moment.precedes(operation.span)
    }

    /// Whether an operation may have read the value to which the recovery has set its key back.
    func explains(_ operation: Operation) -> Bool {
        guard case .read(let value?) = operation.action, operation.span.end >= moment.begin else { return false }
        return self.value(of: operation.key) == .some(value)
    }

    /// Lets each earlier write of one key come back under another value, if `older` records remain.
    func allowingOlderRecords(_ operations: [Operation]) -> [Operation] {
        guard remains == .older else { return operations }
        let loss = span
        var repeated: Set<[UInt8]> = []
        var separated: [Operation] = []
        for var operation in operations {
            guard case .write(let value?, _) = operation.action, operation.outcome != .failed,
                !loss.precedes(operation.span)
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
