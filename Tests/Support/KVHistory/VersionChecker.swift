/// Checks the versions of one key: each write has one, and they grow in the order of the writes.
struct VersionChecker {
    private let operations: [Operation]
    /// When the shard went on with older records. Reads may then see a lower version; no write may get one.
    private let setbacks: [Span]

    init(_ operations: [Operation], setbacks: [Span]) {
        self.operations = operations.filter { $0.value != nil && $0.outcome != .failed }
        self.setbacks = setbacks
    }

    func violation() -> Violation? {
        var ofValue: [[UInt8]: Operation] = [:]
        var ofVersion: [UInt64: Operation] = [:]
        for operation in operations where operation.version != 0 {
            if let other = ofValue[operation.value!], other.version != operation.version {
                return Violation(operation: operation, description: "a call took effect twice: \(other) \(operation)")
            }
            if let other = ofVersion[operation.version], other.value != operation.value {
                return Violation(
                    operation: operation,
                    description: "two values have one version: \(other) \(operation)"
                )
            }
            ofValue[operation.value!] = operation
            ofVersion[operation.version] = operation
        }
        let versioned = operations.compactMap { operation -> Operation? in
            if operation.version != 0 { return operation }
            var operation = operation
            operation.version = ofValue[operation.value!]?.version ?? 0
            return operation.version == 0 ? nil : operation
        }
        for operation in versioned {
            if case .write(_, .value(let expected)) = operation.action, let replaced = ofValue[expected],
                replaced.version > operation.version
            {
                return shrinks(from: replaced, to: operation)
            }
        }
        return firstDecrease(in: versioned)
    }

    /// An operation with a lower version than one that had ended before it began.
    private func firstDecrease(in operations: [Operation]) -> Violation? {
        var ended = operations.filter { $0.outcome == .done }.sorted { $0.span.end < $1.span.end }[...]
        var newest: Operation?
        for operation in operations.sorted(by: { $0.span.begin < $1.span.begin }) {
            while let next = ended.first, next.span.precedes(operation.span) {
                if next.version > newest?.version ?? 0 { newest = next }
                ended.removeFirst()
            }
            guard let newest, newest.version > operation.version else { continue }
            let isSetBack = setbacks.contains { !$0.precedes(newest.span) && !operation.span.precedes($0) }
            if operation.isWrite || !isSetBack { return shrinks(from: newest, to: operation) }
        }
        return nil
    }

    private func shrinks(from earlier: Operation, to later: Operation) -> Violation {
        Violation(operation: later, description: "the version goes down from \(earlier) to \(later)")
    }
}
