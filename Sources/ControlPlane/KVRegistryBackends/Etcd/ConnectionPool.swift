internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// The connections to one server. A TLS handshake costs both sides far more than a request, and could use up all the
/// CPU of a busy machine. The pool therefore reuses its connections, and opens only one at a time.
final class ConnectionPool: Sendable {
    /// How long a connection may be idle and still be reused. An older one may have died silently.
    private static let maxAge = Duration.seconds(5)

    private let idle = Mutex<[(connection: HTTPConnection, since: ContinuousClock.Instant)]>([])
    /// Completes when the handshake in progress does.
    private let handshake = Mutex<EventLoopFuture<Void>?>(nil)

    deinit { for entry in idle.withLock({ $0 }) { entry.connection.close() } }

    /// Returns an idle connection, or else a new one. The caller must send a request on it, or close it.
    /// - Parameter isNeeded: whether the caller still needs a connection. It is checked after each wait for another
    ///   caller's handshake.
    /// - Throws: the error of this caller's `connect` or of the handshake that it waited for, or `CancellationError` if
    ///   `isNeeded` returns false.
    func take(
        while isNeeded: () -> Bool,
        connect: () async throws -> HTTPConnection
    ) async throws -> HTTPConnection {
        repeat {
            if let connection = await takeIdle() { return connection }
            let (ended, mine) = joinHandshake()
            guard let mine else {
                try await ended.get()
                continue
            }
            do {
                let connection = try await connect()
                connection.established.futureResult.cascade(to: mine)
                return connection
            } catch {
                mine.fail(error)
                throw error
            }
        } while isNeeded()
        throw CancellationError()
    }

    func add(_ connection: HTTPConnection) {
        idle.withLock { idle in
            let now = ContinuousClock.now
            idle.append((connection, now))
            while now >= idle[0].since + Self.maxAge { idle.removeFirst().connection.close() }
        }
    }

    private func takeIdle() async -> HTTPConnection? {
        while let (connection, since) = idle.withLock({ $0.popLast() }) {
            if ContinuousClock.now < since + Self.maxAge, await connection.isOpen { return connection }
            connection.close()
        }
        return nil
    }

    /// Returns a future for the current handshake, and its promise if the caller must perform that handshake.
    private func joinHandshake() -> (ended: EventLoopFuture<Void>, mine: EventLoopPromise<Void>?) {
        handshake.withLock { handshake in
            if let handshake { return (handshake, nil) }
            let promise = MultiThreadedEventLoopGroup.singleton.any().makePromise(of: Void.self)
            let ended = promise.futureResult.always { _ in self.handshake.withLock { $0 = nil } }
            handshake = ended
            return (ended, promise)
        }
    }
}
