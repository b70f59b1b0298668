internal import Synchronization

/// Lets few requests for a shard's contents go to a node at a time. A node answers a connection in order, so routed
/// writes wait behind all pages that were asked for.
final class PageGate: Sendable {
    private struct Line {
        var running = 0
        var waiting: [CheckedContinuation<Bool, Never>] = []
    }

    private static let (maxRunning, maxWaiting) = (2, 4096)

    private let lines = Mutex<[String: Line]>([:])

    /// Runs `body` when its turn has come; nil = too many wait, or the task was cancelled meanwhile.
    func inTurn<Value>(at node: String, _ body: () async -> Value) async -> Value? {
        let isAdmitted = await withCheckedContinuation { continuation in
            lines.withLock { lines in
                if lines[node, default: Line()].running < Self.maxRunning {
                    lines[node, default: Line()].running += 1
                    continuation.resume(returning: true)
                } else if lines[node]!.waiting.count < Self.maxWaiting {
                    lines[node]!.waiting.append(continuation)
                } else {
                    continuation.resume(returning: false)
                }
            }
        }
        guard isAdmitted else { return nil }
        defer { leave(node) }
        return Task.isCancelled ? nil : await body()
    }

    private func leave(_ node: String) {
        lines.withLock { lines in
            guard lines[node]!.waiting.isEmpty else {
                return lines[node]!.waiting.removeFirst().resume(returning: true)
            }
            lines[node]!.running -= 1
            if lines[node]!.running == 0 { lines[node] = nil }
        }
    }
}
