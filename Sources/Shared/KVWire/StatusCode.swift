/// The canonical gRPC status codes.
package enum StatusCode: UInt8, Sendable, CaseIterable {
    case ok = 0
    case cancelled = 1
    case unknown = 2
    case invalidArgument = 3
    case deadlineExceeded = 4
    case notFound = 5
    case alreadyExists = 6
    case permissionDenied = 7
    case resourceExhausted = 8
    case failedPrecondition = 9
    case aborted = 10
    case outOfRange = 11
    case unimplemented = 12
    case `internal` = 13
    case unavailable = 14
    case dataLoss = 15
    case unauthenticated = 16

    /// The name in capitals, as users see it: `INVALID_ARGUMENT`.
    package var name: String {
        switch self {
        case .ok: "OK"
        case .cancelled: "CANCELLED"
        case .unknown: "UNKNOWN"
        case .invalidArgument: "INVALID_ARGUMENT"
        case .deadlineExceeded: "DEADLINE_EXCEEDED"
        case .notFound: "NOT_FOUND"
        case .alreadyExists: "ALREADY_EXISTS"
        case .permissionDenied: "PERMISSION_DENIED"
        case .resourceExhausted: "RESOURCE_EXHAUSTED"
        case .failedPrecondition: "FAILED_PRECONDITION"
        case .aborted: "ABORTED"
        case .outOfRange: "OUT_OF_RANGE"
        case .unimplemented: "UNIMPLEMENTED"
        case .internal: "INTERNAL"
        case .unavailable: "UNAVAILABLE"
        case .dataLoss: "DATA_LOSS"
        case .unauthenticated: "UNAUTHENTICATED"
        }
    }
}

/// Refines a status code where the code alone does not tell a client what to do.
package enum Reason: UInt8, Sendable, CaseIterable {
    case none = 0
    /// ABORTED: the request was routed by a different view (replica list) of the shard. Retry with the view in the
    /// error.
    case wrongView = 1
    /// UNAVAILABLE: this node cannot serve the shard now. Try another node, or retry after the suggested delay.
    case notReady = 2
    /// FAILED_PRECONDITION: the shard has no record of this call, and its number or start time is too old to accept. If
    /// the call is identified by `request_id`, the code is UNKNOWN, because the shard may have executed and forgotten
    /// it.
    case tooOld = 3
    /// UNKNOWN or UNAVAILABLE: a write that may or may not have happened.
    case indeterminate = 5
    /// NOT_FOUND: this node does not host the shard.
    case notHosted = 6
    /// RESOURCE_EXHAUSTED: the memory limit is reached.
    case memoryFull = 8
    /// UNAVAILABLE: the server is shutting down.
    case draining = 9
    /// RESOURCE_EXHAUSTED: a request, or its response, is larger than the server's limit.
    case tooLarge = 10
    /// RESOURCE_EXHAUSTED: the server is shedding load. Retry after the suggested delay.
    case overloaded = 11
    /// FAILED_PRECONDITION: the page token is no longer valid, as after a restart. Start again from the first page.
    case stalePage = 12
    /// UNAVAILABLE: no process listens at the node's address. The connecting side reports this; a server only relays
    /// it.
    case refused = 13
    /// UNAVAILABLE: the address leads to another node or cluster, or TLS fails. The connecting side reports this; a
    /// server only relays it.
    case wrongPeer = 14
    /// FAILED_PRECONDITION: the time in the request id is ahead of the server's clock. Nothing was written.
    case wrongClock = 15
    /// INVALID_ARGUMENT: the shard remembers this id from a different request. Nothing was written.
    case idReused = 16
    /// FAILED_PRECONDITION: the call treats a Redis database as unsharded, but it is sharded. No attempt of the call
    /// has written anything, or ever will.
    case shardedDatabase = 17
    /// UNAVAILABLE, only between nodes: a forwarded Lock is still waiting. The forwarding node resends it at once.
    case lockIsHeld = 18
    /// FAILED_PRECONDITION: a condition or a limit has refused a step of a transaction. This is the call's result, so
    /// no attempt of the call has written anything, or ever will.
    case stepRefused = 19
    /// FAILED_PRECONDITION: the call names a hash slot of a Redis database that is not sharded. Nothing was written.
    case unshardedDatabase = 20

    /// Whether the call has named the layout that its Redis database does not have.
    package var isWrongLayout: Bool { self == .shardedDatabase || self == .unshardedDatabase }
}
