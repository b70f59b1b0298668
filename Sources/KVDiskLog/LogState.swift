/// The current state of the disk. The reasons are messages for operators.
package enum LogState: Sendable, Hashable {
    /// What is appended is on the disk with the next flush.
    case healthy
    /// New records are written, but older ones are missing on the disk until the next checkpoint is complete.
    case incomplete(reason: String)
    /// Tombstones and notes are written, live records are not.
    case full(reason: String)
    /// Nothing is written. The log tries again with each flush.
    case failed(reason: String)

    /// Nil = all is well.
    package var reason: String? {
        switch self {
        case .healthy: nil
        case .incomplete(let reason), .full(let reason), .failed(let reason): reason
        }
    }

    /// Whether a live record that is appended now can become durable.
    package var takesLiveRecords: Bool {
        switch self {
        case .healthy, .incomplete: true
        case .full, .failed: false
        }
    }

    /// Whether a tombstone that is appended now can become durable.
    package var takesTombstones: Bool {
        if case .failed = self { false } else { true }
    }
}
