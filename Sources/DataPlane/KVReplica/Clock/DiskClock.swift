package import KVCore
import KVDiskLog
import Synchronization

/// The clock by which deadlines are written to the disk, because monotonic times mean nothing to the next process.
///
/// A deadline on disk is *absolute*, by the time on which most nodes agree. Only while this process does not know that
/// time, it writes *relative* deadlines, by a clock that stands still while the node is stopped. Absolute deadlines are
/// even numbers of milliseconds, and relative ones are odd, so each keeps its meaning through any number of restarts. A
/// note in the write-ahead log has the readings of both clocks.
package final class DiskClock: Sendable {
    /// The clocks of the last process, continued from its last note as if the node had never been stopped.
    package struct Inherited {
        /// The earliest clock by which absolute deadlines were written, or nil if there are none.
        package var absolute: ClockOffset?
        /// How far the agreed time has jumped ahead of that clock, in milliseconds.
        package var jump: Int64 = 0
        /// Whether all absolute deadlines go by one clock.
        package var isUniform = true
        /// The clock of the relative deadlines. If it is nil, odd deadlines are absolute too.
        package var relative: ClockOffset?

        fileprivate init(note: [UInt64], now: MonotonicTime) {
            guard note.count == 4 else { return }
            func offset(_ reading: UInt64) -> ClockOffset? {
                reading == 0 ? nil : WallTime(milliseconds: reading).offset(at: now)
            }
            absolute = offset(note[0])
            relative = offset(note[1])
            jump = Int64(min(note[2], TimeToLive.latest))
            isUniform = note[3] != 0
        }
    }

    private struct State {
        /// The offsets with which the absolute deadlines on disk were written, or nil if there are none.
        var used: ClosedRange<ClockOffset>?
        /// The offsets since the newest checkpoint began, if it began with an agreed time.
        var usedByCheckpoint: ClosedRange<ClockOffset>?
        var agreed: ClockOffset?
        var agreedAt: MonotonicTime?
        /// How much of the agreed time's lead over `used` the drift of the monotonic clock explains. That is no jump:
        /// the earlier deadlines are still right.
        var drift: Int64 = 0
        var relative: ClockOffset?
        var noted: (at: MonotonicTime, shape: [Bool], jump: Int64)?

        var isUniform: Bool { used.map { $0.upperBound - $0.lowerBound <= DiskClock.tolerance } ?? true }
    }

    /// If the deadlines on disk go by clocks that differ by more milliseconds than this, a checkpoint rewrites them.
    private static let tolerance: Int64 = 1000
    /// A relative clock that is so many milliseconds ahead of the agreed time has been right all along.
    private static let rightLeads: ClosedRange<Int64> = -2...50
    private static let noteMilliseconds: UInt64 = 5000
    private static let notStarted = Int64.min

    package let inherited: Inherited
    private let records: WriteAheadLog
    private let state = Mutex(State())
    /// Twice the offset of new deadlines, plus 1 if they are relative. One number lets both change together.
    private let scale = Atomic<Int64>(DiskClock.notStarted)

    init(_ records: WriteAheadLog, now: MonotonicTime) {
        self.records = records
        inherited = Inherited(note: NodeLogMetadata.numbers(records.note(NodeLogMetadata.clock) ?? []), now: now)
    }

    // MARK: Deadlines

    /// Converts a deadline in memory to one for the disk. Zero means "never" in both. Until the clock is started, the
    /// deadlines in memory are still those of the disk.
    @inline(__always)
    package func convert(_ deadline: UInt64) -> UInt64 {
        let scale = scale.load(ordering: .relaxed)
        if deadline == 0 || scale == Self.notStarted { return deadline }
        return Self.convert(deadline, by: scale >> 1, isRelative: scale & 1 == 1)
    }

    @inline(__always)
    package static func convert(_ deadline: UInt64, by offset: ClockOffset, isRelative: Bool) -> UInt64 {
        let time = WallTime(MonotonicTime(milliseconds: deadline), offset).milliseconds
        return Self.isRelative(time) == isRelative ? time : time &+ 1
    }

    @inline(__always)
    package static func isRelative(_ diskDeadline: UInt64) -> Bool { diskDeadline & 1 == 1 }

    /// Returns the inverse of `convert`, for any deadline that is now on the disk. Its results are never early. The
    /// clock must be started.
    package func makeReader() -> (_ diskDeadline: UInt64) -> UInt64 {
        let (absolute, relative) = state.withLock { ($0.used?.lowerBound ?? inherited.absolute, $0.relative) }
        return { deadline in
            guard deadline != 0, let offset = (Self.isRelative(deadline) ? relative : nil) ?? absolute ?? relative
            else { return deadline }
            return min(TimeToLive.latest, UInt64(max(1, Int64(min(deadline, TimeToLive.latest)) - offset)))
        }
    }

    // MARK: Following the agreed time

    /// Starts the clock. Call `follow` next.
    /// - Parameters:
    ///   - absolute: the offset by which the absolute deadlines from the disk were converted, or nil if it had none.
    ///   - relative: the offset of the relative deadlines. It is nil only if there are none, and the time is agreed.
    package func start(absolute: ClockOffset?, relative: ClockOffset?) {
        state.withLock {
            $0.used = absolute.map { $0...$0 }
            $0.relative = relative
        }
    }

    /// Sets a started clock to the agreed time if that is known, and renews the note when it is due.
    package func follow(_ agreed: ClockVote.Bounds?, now: MonotonicTime) {
        state.withLock { state in
            if let agreed { take(agreed, &state, now: now) }
            guard let offset = state.agreed ?? state.relative else { return }
            // The note must precede the first deadline that goes by the new offset.
            renewNote(&state, now: now)
            scale.store(offset << 1 | (state.agreed == nil ? 1 : 0), ordering: .relaxed)
        }
    }

    private func take(_ bounds: ClockVote.Bounds, _ state: inout State, now: MonotonicTime) {
        let agreed = bounds.upperBound
        if state.agreed == nil, let provisional = state.used?.lowerBound {
            // The time for which the node was stopped is known now. It is no jump of the clock.
            let exact = max(provisional, bounds.lowerBound - inherited.jump)
            state.used = exact...exact
        }
        func widen(_ range: ClosedRange<ClockOffset>) -> ClosedRange<ClockOffset> {
            min(range.lowerBound, agreed)...max(range.upperBound, agreed)
        }
        state.used = widen(state.used ?? agreed...agreed)
        state.usedByCheckpoint = state.usedByCheckpoint.map(widen)
        if state.agreed == nil, let relative = state.relative, Self.rightLeads.contains(relative - agreed) {
            state.relative = nil
        }
        let explained = min(agreed - (state.agreed ?? agreed), ClockVote.drift(since: state.agreedAt, until: now))
        state.agreed = agreed
        state.agreedAt = now
        state.drift = max(0, state.drift + explained)
    }

    private func renewNote(_ state: inout State, now: MonotonicTime) {
        var jump = inherited.jump
        var isUniform = inherited.isUniform
        if let agreed = state.agreed, let used = state.used {
            isUniform = state.isUniform
            jump = isUniform ? 0 : max(0, agreed - used.lowerBound - state.drift)
        }
        let offsets = [state.used?.lowerBound, state.relative]
        let shape = offsets.map { $0 == nil } + [state.agreed == nil, isUniform]
        if let noted = state.noted, noted.shape == shape, jump <= noted.jump + Self.tolerance,
            now < noted.at + Self.noteMilliseconds
        {
            return
        }
        state.noted = (now, shape, jump)
        let readings = offsets.map { $0.map { WallTime(now, $0).milliseconds } ?? 0 }
        records.setNote(NodeLogMetadata.clock, to: NodeLogMetadata.bytes(readings + [UInt64(jump), isUniform ? 1 : 0]))
    }

    // MARK: Checkpoints

    /// Whether a checkpoint must rewrite the deadlines on disk, because they do not all go by the agreed time.
    package var needsCheckpoint: Bool { state.withLock { $0.agreed != nil && ($0.relative != nil || !$0.isUniform) } }

    package func checkpointBegins() {
        state.withLock { state in state.usedByCheckpoint = state.agreed.map { $0...$0 } }
    }

    package func checkpointIsInstalled() {
        state.withLock { state in
            guard let used = state.usedByCheckpoint else { return }
            state.drift = max(0, state.drift - (used.lowerBound - (state.used ?? used).lowerBound))
            state.used = used
            state.relative = nil
        }
    }
}
