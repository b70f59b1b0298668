/// Computes the epoch (version number) of a shard map file, so that all its readers agree which of two maps is newer.
package enum MapEpoch {
    /// A file's modification time is capped at this distance into the future.
    package static let maxAheadMilliseconds: UInt64 = 60_000

    /// The greatest epoch that a map file may declare. It fits a signed 64-bit integer.
    private static let greatest = UInt64(Int64.max)

    /// Returns the epoch of a changed map. A declared epoch is used as it is. Otherwise the epoch is the file's
    /// modification time, on which all readers of the file agree, raised above `current` if necessary. It never exceeds
    /// `greatest`. Times are in milliseconds since 1970.
    ///
    /// - Parameter current: the epoch of the map in force, or nil if there is no map yet.
    package static func number(
        declared: UInt64?,
        modifiedAtMilliseconds: UInt64,
        current: UInt64?,
        now: UInt64
    ) -> UInt64 {
        if let declared { return declared }
        let (latest, overflow) = now.addingReportingOverflow(maxAheadMilliseconds)
        let modifiedAt = min(modifiedAtMilliseconds, overflow ? greatest : latest, greatest)
        guard let current else { return modifiedAt }
        return max(modifiedAt, current >= greatest ? greatest : current + 1)
    }
}
