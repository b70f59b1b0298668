internal import Foundation
internal import Synchronization

/// The time of a run, which can skip ahead. The wall clocks and the monotonic clocks of all servers then skip at the
/// same moment as the clock of the history. The clocks of etcd, the clients and the commands stay behind.
final class ClusterCalendar: Sendable {
    static let daySeconds = 86_400
    /// No run skips more days than this, so that its renewed certificates stay valid.
    static let maxDays = 300

    private struct State {
        /// The number in the file, which the servers have mapped too.
        let skippedSeconds: UnsafeMutablePointer<Int>
        var lastSkip: UInt64 = 0
        var isHeld = false
    }

    /// The file that Tests/Tools/ChaosPreload/machine.c knows as CHAOS_CALENDAR.
    let path: String
    private let started = ContinuousClock.now
    private let state: Mutex<State>

    init(path: String) throws {
        self.path = path
        try Data(count: MemoryLayout<Int>.size).write(to: URL(filePath: path))
        let file = try FileHandle(forUpdating: URL(filePath: path))
        let page = mmap(nil, MemoryLayout<Int>.size, PROT_READ | PROT_WRITE, MAP_SHARED, file.fileDescriptor, 0)
        try file.close()
        guard let page, Int(bitPattern: page) != -1 else { throw ChaosError("can't map \(path)") }
        state = Mutex(State(skippedSeconds: .init(bitPattern: Int(bitPattern: page))!))
    }

    deinit { state.withLock { _ = munmap($0.skippedSeconds, MemoryLayout<Int>.size) } }

    /// The time for which the run has really lasted.
    var elapsed: Duration { ContinuousClock.now - started }
    /// Microseconds since the run's begin, with the skipped ones.
    var now: UInt64 { state.withLock { time(by: $0) } }
    var skippedSeconds: Int { state.withLock { $0.skippedSeconds.pointee } }
    /// The value of `now` just after the last skip, or 0.
    var lastSkip: UInt64 { state.withLock { $0.lastSkip } }

    /// While this is set, `skip` does nothing.
    var isHeld: Bool {
        get { state.withLock { $0.isHeld } }
        set { state.withLock { $0.isHeld = newValue } }
    }

    func skip(seconds: Int) {
        state.withLock { state in
            let total = state.skippedSeconds.pointee + seconds
            if state.isHeld || total > Self.maxDays * Self.daySeconds { return }
            state.skippedSeconds.pointee = total
            state.lastSkip = time(by: state)
        }
    }

    private func time(by state: State) -> UInt64 {
        UInt64(elapsed / .microseconds(1)) + 1_000_000 * UInt64(state.skippedSeconds.pointee)
    }
}
