/// The current state of the disk. The reasons are messages for operators.
package enum LogState: Sendable, Hashable {
    /// Appended records reach the disk with the next flush.
    case healthy
    /// Records were dropped, or a file is damaged. New records become durable only once the next checkpoint is
    /// complete.
    case incomplete(reason: String)
    /// There is no room for another file. Records are dropped once the present one is full.
    case full(reason: String)
    /// Writes to the disk fail. The log retries with each flush.
    case failed(reason: String)

    /// The description of the problem, or nil if the log is healthy.
    package var reason: String? {
        switch self {
        case .healthy: nil
        case .incomplete(let reason), .full(let reason), .failed(let reason): reason
        }
    }
}
