/// Why a server could not start, in one line for the person who started it.
package struct ServerError: Error, Sendable, Hashable, CustomStringConvertible {
    package enum Cause: Sendable, Hashable {
        case addressInUse
        /// The host does not resolve, or is not an address of this machine.
        case addressNotAvailable
        case permissionDenied
        /// The listener must be local, but other machines would reach its address.
        case notPermitted
        /// Anything else the system refused.
        case system
    }

    package var cause: Cause
    package var description: String

    package init(_ cause: Cause, _ description: String) {
        self.cause = cause
        self.description = description
    }
}
