package import KVCore

/// A `ClientCall` in the slow log, with its caller, command and first key spelled out. Looking those up is too costly
/// for every call.
package struct SlowCall: Sendable {
    package enum Cause: String, Sendable {
        /// The call has kept its event loop busy, so that others had to wait.
        case itself
        /// The event loop had other work.
        case loop
        /// Another replica had not confirmed a write.
        case replica
        /// A disk of this node or of another replica had not flushed a write.
        case disk
    }

    /// It grows with each entry of a node's log.
    package var id = 0
    package let cause: Cause
    /// The time that the call has spent on `cause`.
    package let microseconds: UInt64
    package let endedAt: MonotonicTime
    package var caller = ClientName()
    package var command = ""
    /// The database of a Redis command.
    package var database: Int?
    /// The start of the first key. It is empty if the call has none.
    package var key: [UInt8] = []

    package init(_ cause: Cause, microseconds: UInt64, endedAt: MonotonicTime) {
        self.cause = cause
        self.microseconds = microseconds
        self.endedAt = endedAt
    }
}

/// Identifies the sender of a request.
package struct ClientName: Hashable, Sendable {
    /// The name of the caller's token in the access list, never the secret.
    package var token: String
    package var host: String

    package init(token: String = "", host: String = "") {
        self.token = token
        self.host = host
    }
}
