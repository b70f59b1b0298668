package import KVCore
import KVMetadata

/// The time of asynchronous code that polls or waits, such as a procedure or a server's start. The simulation has a
/// clock of its own, so that it can run that code.
package protocol TaskClock: Sendable {
    var now: ContinuousClock.Instant { get }
    var wall: WallTime { get }

    /// - Throws: if the task is cancelled.
    func sleep(for duration: Duration) async throws
}

/// This machine's clocks.
package struct SystemTaskClock: TaskClock {
    package init() {}

    package var now: ContinuousClock.Instant { .now }
    package var wall: WallTime { SteadyClock.wall }

    package func sleep(for duration: Duration) async throws { try await Task.sleep(for: duration) }
}
