import KVAdmin
import KVStatus
package import ShardKV

/// An error that makes the command print one line on standard error and exit.
package struct CommandFailure: Error, CustomStringConvertible {
    /// The exit code: 0 for success, 1 for a negative result (such as "not found" or a failed condition), and 2 or more
    /// for an error.
    package let exitCode: Int32
    /// The message without the `error:` prefix. If it is empty, nothing is printed.
    package let message: String
    /// The same call may succeed later.
    package var isTransient = false
    /// The cause is a call that failed with the status UNAVAILABLE.
    package var isUnavailable = false
    /// The cause is a lack of space on the volume that a backup is written to.
    package var isVolumeFull = false
    /// The cause is a write that was refused, and not applied, because a node or a Redis database is full.
    package var isMemoryFull = false
    /// The cause lies in the keys or values of a request, so requests for other keys may succeed.
    package var isAboutKey = false

    package init(_ message: String, exitCode: Int32 = 2) {
        self.message = message
        self.exitCode = exitCode
    }

    package static let notFound = CommandFailure("", exitCode: 1)

    /// The reader has closed the output, as `head` does. That is not an error.
    package static let readerLeft = CommandFailure("", exitCode: 0)

    package var description: String { message }

    /// The text for standard error. It is one line even if a server's message contained newlines.
    package var line: String { "error: \(message.onOneLine)" }
}

extension CommandFailure {
    /// Formats an error as `CODE: message`, or as `CODE: NODE: message` if a single node failed.
    package init(_ error: ShardKVError) {
        if let replica = error.replicaFailures.first, error.replicaFailures.count == 1, replica.code == error.code {
            self.init("\(error.code): \(replica.node): \(replica.message)")
        } else {
            self.init("\(error.code): \(error.message)")
        }
        isTransient = error.isRetryable
        isUnavailable = error.code == .unavailable
        let isTooLarge = error.code == .resourceExhausted && !error.isRetryable && !error.isIndeterminate
        isMemoryFull = isTooLarge && error.isMemoryFull
        isAboutKey =
            [.invalidArgument, .permissionDenied].contains(error.code)
            || isTooLarge && !error.isMemoryFull
    }

    package init(wrapping error: any Error) {
        self = error as? CommandFailure ?? CommandFailure("\(error)")
        guard let failure = error as? AdminFailure else { return }
        isTransient = failure.isTransient
        isUnavailable = failure.isUnanswered
    }
}

extension ShardKVError {
    /// The same call may succeed after a pause or a failover, without an operator's help.
    package var isRetryable: Bool {
        if !replicaFailures.isEmpty, replicaFailures.allSatisfy(\.isWrongPeer) { return false }
        if code == .resourceExhausted {
            return isRetryBudgetExhausted || replicaFailures.isEmpty || replicaFailures.contains(where: \.isTransient)
        }
        return [.unavailable, .deadlineExceeded, .unknown, .aborted].contains(code)
    }
}
