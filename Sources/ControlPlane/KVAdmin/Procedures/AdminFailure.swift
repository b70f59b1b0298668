package import KVWire

/// Why an operator's request or procedure has failed.
package struct AdminFailure: Error, CustomStringConvertible {
    /// What went wrong, and what to do.
    package var message: String
    /// The status of the call that failed, or nil if a procedure has given up.
    package let code: StatusCode?
    /// The same call may succeed later.
    package let isTransient: Bool
    /// No node could be reached, so the cluster may be stopped.
    package var isUnanswered = false

    package init(_ message: String, code: StatusCode? = nil, isTransient: Bool = false) {
        self.message = message
        self.code = code
        self.isTransient = isTransient
    }

    package init(_ error: RPCError) {
        self.init(error.message, code: error.code, isTransient: error.code == .unavailable)
    }

    package var description: String { message }
}
