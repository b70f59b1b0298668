import KVMetadata
import KVWire
import Synchronization

/// What one event loop counts beside its `CallMeter`: the calls of each token, and the *internal* requests, which other
/// nodes and the Redis port make. Any thread may read it.
final class RequestCounts: @unchecked Sendable {
    /// Counts the use of one credential of the access list.
    final class TokenCounter: Sendable {
        let calls = Atomic(0)
        /// How often a connection has presented the credential, and how many connections still hold it.
        let logins = Atomic(0)
        let connections = Atomic(0)
    }

    struct Token: Hashable {
        let name: String
        let credential: UInt64
    }

    private let internalRequests = UnsafeMutablePointer<Atomic<Int>>.allocate(capacity: Method.indexCount)
    private let tokens = Mutex<[Token: TokenCounter]>([:])

    init() { for index in 0..<Method.indexCount { (internalRequests + index).initialize(to: Atomic(0)) } }

    deinit { internalRequests.deallocate() }

    @inline(__always)
    func countInternal(_ method: Method) { internalRequests[method.index].wrappingAdd(1, ordering: .relaxed) }

    func internalCount(of method: Method) -> Int { internalRequests[method.index].load(ordering: .relaxed) }

    func counter(of grant: Grant) -> TokenCounter {
        let token = Token(name: grant.name, credential: grant.credential)
        return tokens.withLock { tokens in
            let counter = tokens[token] ?? TokenCounter()
            tokens[token] = counter
            return counter
        }
    }

    var tokenCounters: [Token: TokenCounter] { tokens.withLock { $0 } }
}
