import CLinux
import Glibc
import KVCore
import KVDiskLog
import KVEventLoop
import KVMetadata
import KVNode
import KVShardMap
import KVStorage
import Logging
import NIOPosix
import Synchronization

/// A node's data directory: the records that were recovered at startup, and the threads that flush the write-ahead log
/// and write checkpoints.
struct DataDirectory: Sendable {
    let log: WriteAheadLog
    let found: ReplayedShards
    let quarantineFolder: QuarantineDirectories

    /// The interval between flushes of the log while no write waits for one, and between rounds of checkpoint work.
    private static let flushMilliseconds = 500
    /// The scheduler time slice of the flush thread and the checkpoint thread. It is short, so that neither keeps an
    /// event loop waiting long for a core.
    private static let timeSliceMicroseconds: UInt32 = 500

    /// Reads the directory. Creates it if it is missing.
    static func open(
        _ path: String,
        cluster: String,
        node: String,
        pool: MemoryPool,
        routing: KeyRouting,
        _ logger: Logger
    ) throws(StartFailure) -> DataDirectory {
        do throws(LogError) {
            let disk = try disk(path)
            let logReplay = try LogReplay(disk: disk, identity: LogIdentity(cluster: cluster, node: node))
            let found = try ReplayedShards(logReplay, pool: pool, routing: routing)
            let report = logReplay.report
            let count = report.files.reduce(0) { $0 + $1.records }
            logger.info("read \(count) records from \(path)")
            for fault in report.faults { logger.error("\(path): \(fault)") }
            return DataDirectory(
                log: try start(logReplay),
                found: found,
                quarantineFolder: QuarantineDirectories(path: path, disk: disk)
            )
        } catch { throw StartFailure("\(node) can't use its data directory \(path): \(error)") }
    }

    /// Reads the directory's copy of the registry, without its records. The copy is empty if the directory is missing.
    static func registryCopy(in path: String, of node: String) throws(StartFailure) -> RegistryCopy {
        guard let disk = try? FileDisk(path: path, creates: false) else { return RegistryCopy() }
        do throws(DiskError) { return try RegistryCopy(peekingAt: disk) } catch {
            throw StartFailure("\(node) can't use its data directory \(path): \(error)")
        }
    }

    private static func disk(_ path: String) throws(LogError) -> FileDisk {
        do throws(DiskError) { return try FileDisk(path: path, creates: true) } catch { throw .disk(error) }
    }

    private static func start(_ logReplay: LogReplay) throws(LogError) -> WriteAheadLog {
        do throws(DiskError) { return try logReplay.start(now: SteadyClock().now.milliseconds) } catch {
            throw .disk(error)
        }
    }

    /// Flushes the log and writes checkpoints until the task is cancelled, on threads that may block.
    func run(_ node: Node) async {
        let threads = NIOThreadPool(numberOfThreads: 2)
        threads.start()
        let flushes = Wakeup()
        let checkpoints = Wakeup()
        node.onWaitingForDisk { flushes.ring() }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await Self.work(on: threads, wokenBy: flushes) { node.flushLog() } }
            group.addTask {
                await Self.work(on: threads, wokenBy: checkpoints) {
                    // A checkpoint that a shutdown interrupts is deleted after the next start.
                    Self.repeatWithPauses { !checkpoints.isStopped && log.tidy() }
                    Self.repeatWithPauses { !checkpoints.isStopped && node.advanceCheckpoint() }
                    Self.repeatWithPauses { !checkpoints.isStopped && log.tidy() }
                }
            }
        }
        node.onWaitingForDisk(nil)
        try? await threads.shutdownGracefully()
    }

    /// Occupies a thread until the task is cancelled. It runs `round` when the wake-up rings, and at the latest
    /// `flushMilliseconds` after the last round began. A last round follows the cancellation.
    private static func work(
        on threads: NIOThreadPool,
        wokenBy wakeup: Wakeup,
        _ round: @escaping @Sendable () -> Void
    ) async {
        await withTaskCancellationHandler {
            _ = try? await threads.runIfActive {
                linux_set_time_slice(timeSliceMicroseconds)
                var next = SteadyClock.stopwatch.nanoseconds(since: .zero)
                while wakeup.wait(until: next) {
                    next = SteadyClock.stopwatch.nanoseconds(since: .zero) + UInt64(flushMilliseconds) * 1_000_000
                    round()
                }
                round()
            }
        } onCancel: {
            wakeup.stop()
        }
    }

    /// Repeats `step` until it returns false. It regularly yields the core between steps, so that the kernel is
    /// unlikely to preempt the thread during a step, while it holds a lock.
    private static func repeatWithPauses(_ step: () -> Bool) {
        var began = ContinuousClock.now
        while step() {
            if began.duration(to: .now) < .microseconds(timeSliceMicroseconds / 4) { continue }
            usleep(1)
            began = .now
        }
    }

    /// Flushes and closes the write-ahead log.
    /// - Throws: if some records did not reach the disk.
    func close() throws(ShutdownFailure) {
        do { try log.close() } catch { throw .diskLacksRecords(reason: "\(error)") }
        if let reason = log.state.reason { throw .diskLacksRecords(reason: reason) }
    }
}

/// Wakes a thread that works in rounds, such as the one that flushes when a write waits for the disk.
///
/// A `DispatchSemaphore` waits by the wall clock, so setting that clock back would suspend the periodic flushes.
private final class Wakeup: @unchecked Sendable {
    private let semaphore = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
    private let isRinging = Atomic(false)
    private let stopped = Atomic(false)

    init() { sem_init(semaphore, 0, 0) }

    deinit { semaphore.deallocate() }

    var isStopped: Bool { stopped.load(ordering: .sequentiallyConsistent) }

    func ring() { if !isRinging.exchange(true, ordering: .sequentiallyConsistent) { sem_post(semaphore) } }

    func stop() {
        stopped.store(true, ordering: .sequentiallyConsistent)
        ring()
    }

    /// Blocks until `ring`, `stop` or that time of `SteadyClock.stopwatch`. Returns false once `stop` has been called.
    func wait(until nanoseconds: UInt64) -> Bool {
        if linux_take_semaphore(semaphore, nanoseconds) { isRinging.store(false, ordering: .sequentiallyConsistent) }
        return !isStopped
    }
}
