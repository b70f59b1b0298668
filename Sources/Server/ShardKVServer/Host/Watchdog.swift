import CLinux
import Dispatch
import Glibc
import Logging
import Synchronization

/// Detects an event loop that stands still while its process runs. It has a thread of its own, and takes no lock.
final class Watchdog: Sendable {
    /// Counts the samples for which each loop has made no progress. A pause of the whole process is only one sample.
    struct Standstill {
        private var loops: [(passes: Int, samples: Int)] = []

        var longest: Int { loops.map(\.samples).max() ?? 0 }

        /// - Parameter passes: the number of iterations that each loop has completed.
        /// - Parameter waitsForDisk: whether a disk may be the cause, in which case a restart would not help.
        mutating func sample(passes: [Int], waitsForDisk: () -> Bool) {
            loops = passes.enumerated().map { index, count in
                guard index < loops.count, loops[index].passes == count else { return (count, 0) }
                return (count, loops[index].samples + (waitsForDisk() ? 0 : 1))
            }
        }
    }

    private static let unhealthySeconds = 10
    private static let exitSeconds = 40

    private let stuckSeconds = Atomic(0)

    var isHealthy: Bool { stuckSeconds.load(ordering: .relaxed) < Self.unhealthySeconds }

    /// Takes a sample each second, until `passes` returns nil.
    /// - Parameter mayExit: false for a node without a disk, whose memory may have the last copy of some records.
    func start(passes: @escaping @Sendable () -> [Int]?, mayExit: Bool, _ logger: Logger) {
        DispatchQueue(label: "watchdog").async { [self] in
            var standstill = Standstill()
            while let counts = passes() {
                standstill.sample(passes: counts, waitsForDisk: Self.waitsForDisk)
                let wasHealthy = isHealthy
                let seconds = standstill.longest
                stuckSeconds.store(seconds, ordering: .relaxed)
                if wasHealthy, !isHealthy {
                    let outcome = mayExit ? "this node exits after \(Self.exitSeconds) s" : "restart this node"
                    logger.critical(
                        "an event loop has been stalled for \(seconds) s; if the stall continues, \(outcome)"
                    )
                }
                if mayExit, seconds >= Self.exitSeconds { _exit(EX_SOFTWARE) }
                // Neither a signal nor a step of the wall clock may change the length of this pause.
                var pause = timespec(tv_sec: 1, tv_nsec: 0)
                var rest = timespec()
                while nanosleep(&pause, &rest) != 0 { pause = rest }
            }
        }
    }

    /// Whether some thread is in uninterruptible sleep, as in a page fault. It may hold a lock that a loop needs.
    private static func waitsForDisk() -> Bool {
        var found = glob_t()
        defer { globfree(&found) }
        guard glob("/proc/self/task/*/stat", 0, nil, &found) == 0 else { return false }
        return (0..<Int(found.gl_pathc)).contains { index in
            let text = found.gl_pathv[index].flatMap { KernelFile.read(String(cString: $0)) }
            return text?.split(separator: ")").last?.hasPrefix(" D") == true
        }
    }
}
