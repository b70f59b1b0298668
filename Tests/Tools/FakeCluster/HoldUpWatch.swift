import Foundation
import Synchronization

/// Measures how long a busy machine keeps the player or its client from running.
///
/// A correct client that is held up, or whose node is, times out and retries where the scenario expects no retry. The
/// kernel counts how long each thread has waited for a CPU, and this watch samples those counts.
final class HoldUpWatch: Sendable {
    /// The delays within this time add up. It is the time after which a client gives up on one attempt.
    static let windowMilliseconds: UInt64 = 250
    private static let intervalMicroseconds: UInt64 = 20_000

    private struct State {
        var longestMicroseconds: UInt64 = 0
        var isStopped = false
    }

    private let state = Mutex(State())

    /// - Parameter hasBegun: delays count only once this is true. A client that is slow to start does no harm.
    init(client: pid_t, hasBegun: @escaping @Sendable () -> Bool) {
        Thread.detachNewThread { self.sample([getpid(), client], hasBegun) }
    }

    /// - Returns: the greatest sum of delays within one window, in milliseconds.
    func stop() -> UInt64 {
        state.withLock { state in
            state.isStopped = true
            return state.longestMicroseconds / 1000
        }
    }

    private func sample(_ processes: [pid_t], _ hasBegun: () -> Bool) {
        var before = Self.waitedMicroseconds(processes)
        var window: [(atMilliseconds: UInt64, microseconds: UInt64)] = []
        while !state.withLock({ $0.isStopped }) {
            let counts = hasBegun()
            let due = DispatchTime.now().uptimeNanoseconds / 1000 + Self.intervalMicroseconds
            usleep(UInt32(Self.intervalMicroseconds))
            // A pause of the whole machine shows only as a late wake-up.
            var delay = max(due, DispatchTime.now().uptimeNanoseconds / 1000) - due
            let waited = Self.waitedMicroseconds(processes)
            for (thread, total) in waited { delay = max(delay, total - min(total, before[thread] ?? 0)) }
            before = waited
            guard counts else { continue }
            let now = MachineTime.monotonic
            window.removeAll { $0.atMilliseconds + Self.windowMilliseconds < now }
            window.append((now, delay))
            let sum = window.reduce(0) { $0 + $1.microseconds }
            state.withLock { $0.longestMicroseconds = max($0.longestMicroseconds, sum) }
        }
    }

    /// For each thread of these processes, the total time for which it was runnable and did not run.
    private static func waitedMicroseconds(_ processes: [pid_t]) -> [String: UInt64] {
        var waited: [String: UInt64] = [:]
        for process in processes {
            let tasks = "/proc/\(process)/task"
            for thread in (try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? [] {
                guard let file = fopen("\(tasks)/\(thread)/schedstat", "re") else { continue }
                defer { fclose(file) }
                // The line has the nanoseconds on a CPU, then those of waiting for one.
                var line = [CChar](repeating: 0, count: 80)
                guard fgets(&line, Int32(line.count), file) != nil else { continue }
                waited[thread] = line.withUnsafeBufferPointer { line in
                    strchr(line.baseAddress!, Int32(UInt8(ascii: " "))).map { UInt64(strtoull($0, nil, 10)) / 1000 }
                }
            }
        }
        return waited
    }
}
