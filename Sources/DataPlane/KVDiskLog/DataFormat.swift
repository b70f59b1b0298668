/// The formats that this program can read and write. One number covers all that nodes store or send to each other.
///
/// A cluster has one format, which is among its settings. A change that an older program would misread raises `newest`,
/// and takes effect only while the cluster's format is at least that number. So the older program can come back until
/// an operator runs `shardkv settings --upgrade-format`. A data directory's manifest follows the cluster's format.
package enum DataFormat {
    /// The oldest format of files. Backups have it, and so has a disk that was away while its cluster's was raised.
    /// A running cluster needs `ClusterSettings.leastFormat`.
    package static let oldest = 5
    package static let newest = 6

    package static var supported: ClosedRange<Int> { oldest...newest }
}
