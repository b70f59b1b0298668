import KVWire
import Synchronization

/// What one event loop counts beside its `CallMeter`: the calls of each token, and the *internal* requests, which other
/// nodes and the Redis port make. Any thread may read it.
final class RequestCounts: @unchecked Sendable {
    /// Counts the calls of all callers that have the same name in the access list.
    final class TokenCounter: Sendable {
        let calls = Atomic(0)
    }

    private let internalRequests = UnsafeMutablePointer<Atomic<Int>>.allocate(capacity: Method.indexCount)
    private let tokens = Mutex<[String: TokenCounter]>([:])

    init() { for index in 0..<Method.indexCount { (internalRequests + index).initialize(to: Atomic(0)) } }

    deinit { internalRequests.deallocate() }

    @inline(__always)
    func countInternal(_ method: Method) { internalRequests[method.index].wrappingAdd(1, ordering: .relaxed) }

    func internalCount(of method: Method) -> Int { internalRequests[method.index].load(ordering: .relaxed) }

    func counter(ofToken name: String) -> TokenCounter {
        tokens.withLock { tokens in
            let counter = tokens[name] ?? TokenCounter()
            tokens[name] = counter
            return counter
        }
    }

    var callsByToken: [String: Int] { tokens.withLock { $0.mapValues { $0.calls.load(ordering: .relaxed) } } }
}
