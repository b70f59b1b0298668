internal import KVCore
internal import KVEventLoop
internal import Synchronization

/// Leaves at least half of a node's time to other work, however many connections send commands with very many words.
/// Without the pauses, heartbeats would wait behind all those commands, and the node would be dropped from its shards.
final class LargeCommandPacer: Sendable {
    private let pausesUntil = Mutex(StopwatchTime.zero)

    /// Runs `body`, unless the pause after the previous large command still lasts. Returns whether it has run.
    func run(_ body: () -> Void) -> Bool {
        guard SteadyClock.stopwatch >= pausesUntil.withLock({ $0 }) else { return false }
        let start = SteadyClock.workNanoseconds
        body()
        let work = SteadyClock.workNanoseconds - start
        pausesUntil.withLock { $0 = SteadyClock.stopwatch.later(byNanoseconds: work) }
        return true
    }
}
