import Dispatch
import Glibc
import KVMetadata
import KVServerProtocol
import Synchronization

/// Measures a node's disk and event loops between two samples.
final class HostMeter: Sendable {
    private struct State {
        var usage = HostUsage()
        var flushes = LatencyHistogram()
        var busySeconds: [Double] = []
        var isAskingDisk = false
    }

    private let dataDirectory: String?
    private let state = Mutex(State())
    /// A file system that hangs must hold up no task of the server.
    private let queue = DispatchQueue(label: "disk space")

    init(dataDirectory: String?) {
        self.dataDirectory = dataDirectory
        askDisk()
    }

    /// The disk's space is that of the previous call.
    /// - Parameters:
    ///   - flushes: all flushes since the start.
    ///   - busySeconds: the time that each event loop has worked since the start.
    ///   - milliseconds: the time since the previous call.
    func sample(flushes: LatencyHistogram, busySeconds: [Double], milliseconds: Int) -> HostUsage {
        defer { askDisk() }
        return state.withLock { state in
            var recent = flushes
            recent.add(exchange(&state.flushes, with: flushes), times: -1)
            state.usage.flushMicroseconds = Int(1e6 * recent.seconds) / max(1, recent.count)
            let busiest = zip(busySeconds, exchange(&state.busySeconds, with: busySeconds)).map { $0 - $1 }.max() ?? 0
            state.usage.busyPercent = min(100, Int(100_000 * busiest) / max(1, milliseconds))
            return state.usage
        }
    }

    private func askDisk() {
        guard let dataDirectory, !state.withLock({ exchange(&$0.isAskingDisk, with: true) }) else { return }
        queue.async { [self] in
            var system = statvfs()
            let unit = statvfs(dataDirectory, &system) == 0 ? UInt64(system.f_frsize) : 0
            state.withLock { state in
                // As in df, the blocks that are reserved for root count neither as used nor as free.
                state.usage.diskBytes = unit &* UInt64(system.f_blocks &- system.f_bfree &+ system.f_bavail)
                state.usage.diskFreeBytes = unit &* UInt64(system.f_bavail)
                state.isAskingDisk = false
            }
        }
    }
}
