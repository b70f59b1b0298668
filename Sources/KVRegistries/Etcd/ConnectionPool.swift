internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// The connections to one server. With TLS, a new connection costs both sides far more than a request, so machines that
/// lack CPU would do nothing but handshakes. The pool therefore keeps its connections, and opens one at a time.
final class ConnectionPool: Sendable {
    /// How long an idle connection is reused. An older one may have died silently.
    private static let maxAge = Duration.seconds(5)

    private let idle = Mutex<[(connection: HTTPConnection, since: ContinuousClock.Instant)]>([])
    /// Completes when the handshake in progress does.
    private let handshake = Mutex<EventLoopFuture<Void>?>(nil)

    deinit { for entry in idle.withLock({ $0 }) { entry.connection.close() } }

    /// An idle connection, or else a new one. The caller must send a request on it, or close it.
    /// - Parameter isNeeded: is asked after each wait for another caller's handshake.
    /// - Throws: the error of `connect`, also of another caller's; `CancellationError` if none is needed any more.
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

    /// - Returns: a future for the current handshake, and its promise if the caller must perform that handshake.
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
