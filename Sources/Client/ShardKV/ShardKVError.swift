#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif
package import KVClient
package import KVWire

/// Why a call failed.
///
/// A read or a write may fail with:
/// - UNAVAILABLE or DEADLINE_EXCEEDED: no replica answered in time;
/// - RESOURCE_EXHAUSTED: a server is full (`isMemoryFull`) or overloaded (`isOverloaded`), or the retry budget is
///   exhausted;
/// - UNAUTHENTICATED or PERMISSION_DENIED: the client's token or certificate does not allow the call;
/// - CANCELLED: the task was cancelled, or the client is closed.
///
/// A write may also fail with FAILED_PRECONDITION, if it needs a disk that a replica lacks, and with UNKNOWN. A write
/// that fails has not happened, unless `isIndeterminate` is true.
public struct ShardKVError: Error, Hashable, Sendable, CustomStringConvertible {
    /// A canonical gRPC status code; `description` is its name in capitals, such as `UNAVAILABLE`.
    public struct Code: Hashable, Sendable, CustomStringConvertible {
        package let status: StatusCode

        /// The caller's task was cancelled, or the client is closed.
        public static let cancelled = Code(status: .cancelled)
        /// A write that may or may not have happened (`isIndeterminate`), or an error of an unknown kind.
        public static let unknown = Code(status: .unknown)
        /// An empty key, a TTL that is not above zero, a key or value beyond the cluster's limits, or an invalid shard
        /// map. A request that is too large for the server to read is `resourceExhausted`.
        public static let invalidArgument = Code(status: .invalidArgument)
        /// No answer within the timeout, or another owner kept a lock for the whole wait (`isLockBusy`).
        public static let deadlineExceeded = Code(status: .deadlineExceeded)
        /// The node does not host the key's shard. A missing key is no error.
        public static let notFound = Code(status: .notFound)
        /// The entity to create already exists. No call currently fails with this code.
        public static let alreadyExists = Code(status: .alreadyExists)
        /// The client's token or certificate does not permit the call.
        public static let permissionDenied = Code(status: .permissionDenied)
        /// The server's memory limit is reached, too much is waiting to be sent, or an answer is too large.
        public static let resourceExhausted = Code(status: .resourceExhausted)
        /// A step of a transaction was refused, the stored value has the wrong form, as when a counter is not a number,
        /// or the server's state does not allow the call.
        public static let failedPrecondition = Code(status: .failedPrecondition)
        /// A lock was lost, or the shard's replicas changed at every attempt.
        public static let aborted = Code(status: .aborted)
        /// An increment would overflow a 64-bit integer.
        public static let outOfRange = Code(status: .outOfRange)
        /// The server does not implement the call.
        public static let unimplemented = Code(status: .unimplemented)
        /// A bug in the client or the server.
        public static let `internal` = Code(status: .internal)
        /// No replica could be reached, or none serves the shard just now. A later try may succeed.
        public static let unavailable = Code(status: .unavailable)
        /// Stored data is lost. No call currently fails with this code.
        public static let dataLoss = Code(status: .dataLoss)
        /// The client has not presented a valid token or certificate.
        public static let unauthenticated = Code(status: .unauthenticated)

        /// The code's name in capitals.
        public var description: String { status.name }
    }

    /// The error that one replica returned, or the error of the attempt to reach it.
    public struct ReplicaFailure: Hashable, Sendable, CustomStringConvertible {
        /// The node's name in the shard map.
        public let node: String
        /// The replica's own code.
        public let code: Code
        /// A human-readable description of the error.
        public let message: String
        /// The node's address leads to another node or cluster, or TLS failed.
        package var isWrongPeer = false
        /// The node reported a temporary failure, or that the shard is elsewhere.
        package var isTransient = false

        /// Creates a replica's failure, for use in tests or in a custom ``KeyValueStore``.
        public init(node: String, code: Code, message: String) {
            self.node = node
            self.code = code
            self.message = message
        }

        /// The failure in the form `NODE: CODE: message`.
        public var description: String { "\(node): \(code): \(message)" }
    }

    /// What kind of failure this is.
    public let code: Code
    /// A human-readable line that includes the replicas' failures.
    public let message: String
    /// The node whose failure determined the error, if any. It is usually the one that failed last.
    public let node: String?
    /// Whether the call is a write that may or may not have taken effect. It is false for reads.
    public let isIndeterminate: Bool
    /// Whether a retry was skipped because so many calls fail that it would only add load. The client limits its
    /// retries to a tenth of its calls, or ten a second if that is more. The code is RESOURCE_EXHAUSTED, or UNKNOWN for
    /// a write that may have happened.
    public let isRetryBudgetExhausted: Bool
    /// Whether a write was refused at a memory limit. A retry fails too, until keys are deleted or expire.
    public let isMemoryFull: Bool
    /// Whether a server, or the connection to it, has more requests than it can take. A later try may succeed.
    public let isOverloaded: Bool
    /// Each failed replica, in the order in which they failed; empty if no replica was asked.
    public let replicaFailures: [ReplicaFailure]
    /// The operation that has stopped a transaction, if that is why the call failed. Nothing was written.
    public private(set) var refusedStep: Transaction.RefusedStep?
    /// Whether another owner kept a lock for the whole wait. The code is DEADLINE_EXCEEDED, but this is not an outage.
    public internal(set) var isLockBusy = false
    /// Whether the call has named a Redis key by its record, such as `{db0}:cart`, and the database has the other
    /// layout. The code is FAILED_PRECONDITION. A ``RedisDatabaseStore`` follows the layout instead.
    public private(set) var isWrongLayout = false

    /// Creates an error, for use in tests or in a custom ``KeyValueStore``.
    public init(
        _ code: Code,
        _ message: String,
        node: String? = nil,
        isIndeterminate: Bool = false,
        isRetryBudgetExhausted: Bool = false,
        isMemoryFull: Bool = false,
        isOverloaded: Bool = false,
        replicaFailures: [ReplicaFailure] = []
    ) {
        self.code = code
        self.message = message
        self.node = node
        self.isIndeterminate = isIndeterminate
        self.isRetryBudgetExhausted = isRetryBudgetExhausted
        self.isMemoryFull = isMemoryFull
        self.isOverloaded = isOverloaded
        self.replicaFailures = replicaFailures
    }

    /// Creates the error of a transaction that a step has stopped, for use in tests or in a custom ``KeyValueStore``.
    public init(refusedStep: Transaction.RefusedStep) {
        self.init(.failedPrecondition, RPCError(RefusedStep(refusedStep)).message)
        self.refusedStep = refusedStep
    }

    package init(_ failure: CallFailure) {
        let reason = failure.replicas.last { $0.error.code == .resourceExhausted }?.error.reason
        self.init(
            Code(status: failure.code),
            failure.message,
            node: failure.node,
            isIndeterminate: failure.isIndeterminate,
            isRetryBudgetExhausted: failure.isOutOfBudget,
            isMemoryFull: reason == .memoryFull,
            isOverloaded: reason == .overloaded,
            replicaFailures: failure.replicas.map { replica in
                let code = Code(status: replica.error.code)
                var failure = ReplicaFailure(node: replica.node, code: code, message: replica.error.message)
                failure.isWrongPeer = replica.error.reason == .wrongPeer
                failure.isTransient = replica.error.isTransient
                return failure
            }
        )
        isWrongLayout = !isIndeterminate && failure.replicas.last?.error.reason.isWrongLayout == true
        refusedStep = failure.replicas.last?.error.refusedStep.map { Transaction.RefusedStep($0) }
    }

    /// `CODE: message`, on one line.
    public var description: String { "\(code): \(message)" }
}

extension ShardKVError: LocalizedError {
    /// The same as `description`.
    public var errorDescription: String? { description }
}
