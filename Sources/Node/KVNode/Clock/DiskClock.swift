import KVCore
import KVDiskLog
import Synchronization

/// The clock by which deadlines are written to the disk, because monotonic times mean nothing to the next process.
///
/// It shows the time on which most nodes agree. Until this process knows that time, it runs on from where the last
/// process left it, as if the node had never been stopped. A note in the log has its reading, and says which is the
/// case.
final class DiskClock: Sendable {
    private struct State {
        /// The offsets with which the deadlines on disk were written. It is nil until the clock is started.
        var used: ClosedRange<ClockOffset>?
        /// The offsets since the newest checkpoint began.
        var usedByCheckpoint: ClosedRange<ClockOffset>?
        var noted: (at: MonotonicTime, isAgreed: Bool)?

        var isUniform: Bool { used.map { $0.upperBound - $0.lowerBound <= DiskClock.tolerance } ?? true }
    }

    /// If the deadlines on disk go by clocks that differ by more milliseconds than this, a checkpoint rewrites them.
    private static let tolerance: Int64 = 1000
    private static let noteMilliseconds: UInt64 = 5000

    /// The clock of the last process, continued from its last note, and whether it showed the agreed time.
    let inherited: (offset: ClockOffset, wasAgreed: Bool)?
    private let records: RecordLog
    private let state = Mutex(State())
    /// It is 0 until the clock is started, because the deadlines in memory are then still those of the disk.
    private let offset = Atomic<ClockOffset>(0)

    init(_ records: RecordLog, now: MonotonicTime) {
        self.records = records
        let numbers = NodeNote.numbers(records.note(NodeNote.clock) ?? [])
        inherited = numbers.count == 2 ? (WallTime(milliseconds: numbers[0]).offset(at: now), numbers[1] != 0) : nil
    }

    /// Converts a deadline in memory to one for the disk. Zero means "never" in both.
    @inline(__always)
    func convert(_ deadline: UInt64) -> UInt64 {
        deadline == 0
            ? 0 : WallTime(MonotonicTime(milliseconds: deadline), offset.load(ordering: .relaxed)).milliseconds
    }

    /// Starts the clock with the offset by which the deadlines from the disk were converted.
    func start(_ first: ClockOffset) {
        state.withLock { $0.used = first...first }
        offset.store(first, ordering: .relaxed)
    }

    /// Sets a started clock to the agreed time if that is known, and renews the note when it is due.
    func follow(_ agreed: ClockOffset?, now: MonotonicTime) {
        state.withLock { state in
            let next = agreed ?? offset.load(ordering: .relaxed)
            let widen = { (range: ClosedRange<ClockOffset>) in min(range.lowerBound, next)...max(range.upperBound, next)
            }
            guard let used = state.used.map(widen) else { return }
            (state.used, state.usedByCheckpoint) = (used, state.usedByCheckpoint.map(widen))
            // The note must precede the first deadline that goes by the new offset.
            defer { offset.store(next, ordering: .relaxed) }
            let isAgreed = agreed != nil && state.isUniform
            if let noted = state.noted, noted.isAgreed == isAgreed, now < noted.at + Self.noteMilliseconds { return }
            state.noted = (now, isAgreed)
            let time = WallTime(now, used.lowerBound).milliseconds
            records.setNote(NodeNote.clock, to: NodeNote.bytes([time, isAgreed ? 1 : 0]))
        }
    }

    // MARK: Checkpoints

    /// Whether a checkpoint must rewrite the deadlines on disk, because this clock has jumped.
    var needsCheckpoint: Bool { state.withLock { !$0.isUniform } }

    func checkpointBegins() {
        state.withLock { state in
            let current = offset.load(ordering: .relaxed)
            state.usedByCheckpoint = state.used == nil ? nil : current...current
        }
    }

    func checkpointIsInstalled() { state.withLock { $0.used = $0.usedByCheckpoint ?? $0.used } }
}
