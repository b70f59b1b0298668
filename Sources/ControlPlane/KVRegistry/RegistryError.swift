/// A failed registry operation, with a message for the user.
package struct RegistryError: Error, Sendable, Hashable, CustomStringConvertible {
    package enum Reason: Sendable, Hashable {
        /// The registry cannot be reached or written at the moment.
        case unavailable
        /// The registry was rolled back, for example from a backup: its values are older than ones that were read
        /// before.
        case wentBack
        /// Another living process has the same node name.
        case nodeIsRunning
        /// The registry takes no value of this size.
        case tooLarge
        /// A permanent failure: a wrong address, a missing permission, or damaged files.
        case unusable
    }

    package var reason: Reason
    /// What happened, and what to do.
    package var message: String
    /// Whether the outcome of a `replace` is unknown: each of its changes may have been written, or may be written
    /// later.
    package var isInDoubt: Bool

    package init(_ reason: Reason, _ message: String, isInDoubt: Bool = false) {
        self.reason = reason
        self.message = message
        self.isInDoubt = isInDoubt
    }

    /// The same call may succeed later without any action by the operator.
    package var isRetryable: Bool { reason == .unavailable }

    /// What to do about a registry that has lost writes.
    package static let howToRepair =
        "run shardkv registry rebuild (docs/guides/troubleshooting.md#when-the-registry-is-lost)"

    /// The error of a process that has promised to use only a later generation of the registry.
    package static let awaitsRebuild = RegistryError(
        .wentBack,
        "it is being rebuilt; if that was interrupted, \(howToRepair)"
    )

    package var description: String { message }
}
