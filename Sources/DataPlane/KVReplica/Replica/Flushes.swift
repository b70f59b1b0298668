import KVCore

/// How much of one replica's replication log is on its own disk.
///
/// The node's write-ahead log numbers its flushes, and runs one at a time. So unflushed entries wait either for the
/// flush that is running, or for the next one.
struct Flushes {
    /// The entries up to this version are on the disk.
    private(set) var flushed = Version.none
    /// Two flushes, each with the newest entry that it covers.
    private var older = (number: UInt64(0), last: Version.none)
    private var newer = (number: UInt64(0), last: Version.none)

    /// Catches up with the replication log and the write-ahead log.
    /// - Parameters:
    ///   - last: the newest entry, which must be in the log.
    ///   - next: the number of the first flush that has not begun.
    ///   - succeeded: the number of the newest successful flush, which also makes up for earlier failures.
    /// - Returns: the number of the flush for which `last` waits, or nil if it is on the disk.
    mutating func update(last: Version, next: UInt64, succeeded: UInt64) -> UInt64? {
        if succeeded >= older.number { flushed = succeeded >= newer.number ? newer.last : older.last }
        if last > newer.last {
            if next > newer.number { older = newer }
            newer = (next, last)
        }
        return flushed < last ? newer.number : nil
    }
}
