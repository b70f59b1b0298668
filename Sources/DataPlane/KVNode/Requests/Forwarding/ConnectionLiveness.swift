import KVServerProtocol
import Synchronization

/// Tells other threads that a client's connection has closed.
final class ConnectionLiveness: Sendable {
    static let ended = ConnectionLiveness(hasEnded: true)

    let hasEnded: Atomic<Bool>
    /// The client has closed its side. It may still read, or may have sent its write to another node by now (S11).
    let hasStoppedSending = Atomic(false)
    let probe: (any ConnectionProbe)?

    init(hasEnded: Bool = false, probe: (any ConnectionProbe)? = nil) {
        self.hasEnded = Atomic(hasEnded)
        self.probe = probe
    }

    /// Like `hasStoppedSending`, but also true if the event loop has not noticed yet, as is the case right after a
    /// stall. It can cost a system call.
    var isClosedByClient: Bool { hasStoppedSending.load(ordering: .relaxed) || probe?.isClosed == true }
}
