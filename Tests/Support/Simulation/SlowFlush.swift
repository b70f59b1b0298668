internal import Dispatch
internal import Foundation
internal import SimulatedDisk

/// A flush of a node's log that stands still in its `fdatasync`, while simulated time passes and the node appends more
/// records. It has a thread, as in a server. That thread and the simulation take turns, so a history stays
/// deterministic.
final class SlowFlush: @unchecked Sendable {
    private let flusherTurn = DispatchSemaphore(value: 0)
    private let simulationTurn = DispatchSemaphore(value: 0)
    private var isOver = false

    /// Runs `flush` up to its first sync of a file. Returns nil if it has ended without one.
    init?(on disk: SimulatedDisk, _ flush: @escaping @Sendable () -> Void) {
        disk.beforeNextFlush { [self] in
            simulationTurn.signal()
            flusherTurn.wait()
        }
        Thread.detachNewThread { [self] in
            flush()
            isOver = true
            simulationTurn.signal()
        }
        simulationTurn.wait()
        disk.beforeNextFlush(nil)
        if isOver { return nil }
    }

    /// Runs the rest. Call it exactly once.
    func finish() {
        flusherTurn.signal()
        simulationTurn.wait()
    }
}
