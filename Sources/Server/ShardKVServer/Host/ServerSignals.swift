import Dispatch
import Glibc
import Synchronization

/// The server's signal handling. SIGTERM and SIGINT shut it down, and SIGHUP reloads its certificates and tokens.
/// Signals that tools habitually send to servers, such as SIGUSR1 after a log rotation, are ignored.
package final class ServerSignals: Sendable {
    /// Yields an element for each shutdown signal after `beginServing`.
    let ends: AsyncStream<Void>
    /// Yields an element for each SIGHUP.
    let reloads: AsyncStream<Void>

    private let isServing = Atomic(false)
    private let sources = Mutex<[any DispatchSourceSignal]>([])

    /// Installs the signal handlers for the lifetime of the process.
    package init() {
        let (ends, end) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let (reloads, reload) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.ends = ends
        self.reloads = reloads
        for number in [SIGHUP, SIGUSR1, SIGUSR2, SIGXFSZ] { signal(number, SIG_IGN) }
        handle(SIGHUP) { reload.yield() }
        for number in [SIGTERM, SIGINT] {
            handle(number) { [self] in
                // During startup there is nothing to drain. Exit explicitly, because PID 1 of a container has no
                // default action.
                if !isServing.load(ordering: .relaxed) { _exit(128 + number) }
                end.yield()
            }
        }
    }

    /// From now on, a shutdown signal starts a drain instead of exiting immediately.
    func beginServing() { isServing.store(true, ordering: .relaxed) }

    private func handle(_ number: Int32, _ handler: @escaping @Sendable () -> Void) {
        sources.withLock { sources in
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            source.setEventHandler(handler: handler)
            source.activate()
            sources.append(source)
        }
    }
}
