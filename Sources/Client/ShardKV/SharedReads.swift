internal import KVClient
internal import KVConnections
internal import KVWire
internal import Synchronization

/// Lets concurrent callers share one read of the same key. Each keeps its own deadline, and may cancel.
final class SharedReads: Sendable {
    typealias Outcome = Result<GetResponse, CallFailure>

    private struct Key: Hashable {
        let key: [UInt8]
        let withMetadata: Bool
        let metadataOnly: Bool
        let staleAllowed: Bool
        let isHedged: Bool
    }

    private struct Read {
        let number: Int
        /// When the shared request times out, in milliseconds.
        let deadline: UInt64
        var waiting: [Int: UnsafeContinuation<Outcome, Never>] = [:]
        var cancel: @Sendable () -> Void = {}
    }

    private struct State {
        var lastNumber = 0
        var reads: [Key: Read] = [:]
    }

    private let cluster: ClusterClient<NodeConnections, SystemTime>
    private let state = Mutex(State())

    init(_ cluster: ClusterClient<NodeConnections, SystemTime>) { self.cluster = cluster }

    func get(
        _ request: GetRequest,
        isHedged: Bool,
        timeoutMilliseconds: UInt64
    ) async throws(CallFailure) -> GetResponse {
        let key = Key(
            key: request.key,
            withMetadata: request.withMetadata,
            metadataOnly: request.metadataOnly,
            staleAllowed: request.staleAllowed,
            isHedged: isHedged
        )
        let (deadline, overflow) = cluster.time.monotonicMilliseconds.addingReportingOverflow(timeoutMilliseconds)
        while true {
            let (outcome, ends) = await join(key, request, deadline: overflow ? .max : deadline)
            // The shared read had an earlier caller's shorter deadline. Retry, because this caller still has time.
            if case .failure = outcome, ends < deadline, cluster.time.monotonicMilliseconds < deadline { continue }
            return try outcome.get()
        }
    }

    /// Waits for the key's read that is in flight, and starts one if there is none.
    /// - Returns: the outcome, and the earlier of the read's and the caller's deadline (`.max` if the caller was
    ///   cancelled).
    private func join(_ key: Key, _ request: GetRequest, deadline: UInt64) async -> (Outcome, UInt64) {
        let place = state.withLock { state in
            state.lastNumber += 1
            return state.lastNumber
        }
        let ends = Mutex(deadline)
        let outcome = await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                let (read, isNew) = state.withLock { state in
                    let isNew = state.reads[key] == nil
                    if isNew { state.reads[key] = Read(number: place, deadline: deadline) }
                    state.reads[key]!.waiting[place] = continuation
                    return (state.reads[key]!, isNew)
                }
                if isNew {
                    begin(request, key, read)
                } else if read.deadline > deadline {
                    let wait = deadline - min(deadline, cluster.time.monotonicMilliseconds)
                    _ = cluster.time.after(milliseconds: wait) {
                        self.leave(key, place, CallFailure(.deadlineExceeded, "no answer in time"))
                    }
                } else {
                    ends.withLock { $0 = read.deadline }
                }
                // The cancellation handler may have run before this caller was registered.
                if Task.isCancelled { leave(key, place, Self.cancelled) }
            }
        } onCancel: {
            leave(key, place, Self.cancelled)
        }
        return (outcome, Task.isCancelled ? .max : ends.withLock { $0 })
    }

    private static let cancelled = CallFailure(.cancelled, "the call was cancelled")

    private func begin(_ request: GetRequest, _ key: Key, _ read: Read) {
        let now = cluster.time.monotonicMilliseconds
        let cancel = cluster.get(
            request,
            isHedged: key.isHedged,
            timeoutMilliseconds: read.deadline - min(read.deadline, now)
        ) { outcome in
            let waiting = self.state.withLock { state in
                state.reads[key]?.number == read.number ? state.reads.removeValue(forKey: key)!.waiting : [:]
            }
            for continuation in waiting.values { continuation.resume(returning: outcome) }
        }
        let isLeft = state.withLock { state in
            guard state.reads[key]?.number == read.number else { return true }
            state.reads[key]!.cancel = cancel
            return false
        }
        if isLeft { cancel() }
    }

    /// Fails one caller's wait, and cancels the read if no other caller is waiting for it.
    private func leave(_ key: Key, _ place: Int, _ failure: CallFailure) {
        let left = state.withLock { state -> (UnsafeContinuation<Outcome, Never>, cancel: (@Sendable () -> Void)?)? in
            guard let continuation = state.reads[key]?.waiting.removeValue(forKey: place) else { return nil }
            let isLast = state.reads[key]!.waiting.isEmpty
            return (continuation, isLast ? state.reads.removeValue(forKey: key)!.cancel : nil)
        }
        guard let left else { return }
        left.cancel?()
        left.0.resume(returning: .failure(failure))
    }
}
