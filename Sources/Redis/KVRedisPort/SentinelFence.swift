internal import Synchronization

/// Decides when a stopping node may tell its Sentinel subscribers about the new master. Any thread may use it.
///
/// Jedis uses its master until it receives `+switch-master`, so the message must follow the closing of the port
/// immediately. But go-redis reacts to the message by resending its unanswered commands to the new master, so the old
/// master must not execute the first copies afterwards. If a stopping node has such subscribers, the fence therefore
/// *closes*: each connection of the standalone port stops accepting commands within `graceMilliseconds`. The node sends
/// the message as soon as the accepted commands have finished.
final class SentinelFence: Sendable {
    /// A connection that has received nothing for this long is closed without waiting for its next command. Closing a
    /// busier one would often cross that command.
    static var idleMilliseconds: UInt64 { 20 }
    /// How long a client has to finish its transaction, or to read its replies. Jedis cannot connect meanwhile.
    static var graceMilliseconds: UInt64 { 100 }

    /// Counts a connection for as long as this object exists.
    final class Registration {
        private let release: () -> Void

        fileprivate init(release: @escaping () -> Void) { self.release = release }
        deinit { release() }
    }

    private struct State {
        var subscriberCount = 0
        var writerCount = 0
        /// Nil until the node drains. All connections must get the same decision.
        var isClosed: Bool?

        var isQuiesced: Bool { isClosed == true && writerCount == 0 }
    }

    private let state = Mutex(State())

    /// Whether the standalone port has finished its last command.
    var isQuiesced: Bool { state.withLock { $0.isQuiesced } }

    /// Registers a connection that is subscribed to `+switch-master`.
    func addSubscriber() -> Registration {
        state.withLock { $0.subscriberCount += 1 }
        return Registration { self.state.withLock { $0.subscriberCount -= 1 } }
    }

    /// Registers a connection that may execute commands. Returns nil if the port is quiesced.
    func addWriter() -> Registration? {
        let isAdded = state.withLock { state in
            if state.isQuiesced { return false }
            state.writerCount += 1
            return true
        }
        guard isAdded else { return nil }
        return Registration { self.state.withLock { $0.writerCount -= 1 } }
    }

    /// Closes the fence if it has subscribers at the time of the first call. Returns whether it is closed.
    func closeIfSubscribed() -> Bool {
        state.withLock { state in
            let isClosed = state.isClosed ?? (state.subscriberCount > 0)
            state.isClosed = isClosed
            return isClosed
        }
    }
}
