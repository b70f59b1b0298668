/// How close a disk is to being full.
///
/// Even a delete is appended to the log, and only a checkpoint frees space. So the records must stop growing while the
/// disk still has room for both.
package struct DiskPressure: Sendable {
    /// The space that a checkpoint could take.
    let availableBytes: Int
    /// The sizes of the last checkpoint and of the log since then, which the next checkpoint frees.
    let checkpointBytes: Int
    let logBytes: Int
    /// The size of the next checkpoint.
    let liveBytes: Int
    let segmentBytes: Int

    /// The room for a checkpoint, and for three more files: its last one, and those with the deletes.
    private var neededBytes: Int { liveBytes + 3 * segmentBytes }

    /// Whether the remaining room must be left to deletes.
    package var isNearlyFull: Bool { availableBytes < neededBytes }

    /// Whether a checkpoint should begin before the log has outgrown the records, because it would not fit by then.
    package var wantsCheckpoint: Bool {
        logBytes > segmentBytes && (liveBytes..<neededBytes + liveBytes / 4 + segmentBytes).contains(availableBytes)
    }

    /// By how much the disk falls short of two checkpoints and a log of the same size, or 0 if it does not.
    package var missingBytes: Int {
        max(0, neededBytes + 2 * liveBytes + segmentBytes / 2 - (availableBytes + checkpointBytes + logBytes))
    }
}
