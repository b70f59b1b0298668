import Dispatch
import Glibc
import Synchronization

/// What signals mean to a server. SIGTERM and SIGINT end it, and SIGHUP reloads its certificates and tokens. Signals
/// that tools send for other servers' sake, such as SIGUSR1 after a log rotation, mean nothing.
package final class ServerSignals: Sendable {
    /// Gets an element for each request to end, from `beginServing` on.
    let ends: AsyncStream<Void>
    /// Gets an element for each request to reload.
    let reloads: AsyncStream<Void>

    private let isServing = Atomic(false)
    private let sources = Mutex<[any DispatchSourceSignal]>([])

    /// Takes the process's signals over for good.
    package init() {
        let (ends, end) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let (reloads, reload) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.ends = ends
        self.reloads = reloads
        for number in [SIGHUP, SIGUSR1, SIGUSR2, SIGXFSZ] { signal(number, SIG_IGN) }
        handle(SIGHUP) { reload.yield() }
        for number in [SIGTERM, SIGINT] {
            handle(number) { [self] in
                // A start has nothing to hand over. The default action would not end the first process of a container.
                if !isServing.load(ordering: .relaxed) { _exit(128 + number) }
                end.yield()
            }
        }
    }

    /// From now on, the server drains before it ends.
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
