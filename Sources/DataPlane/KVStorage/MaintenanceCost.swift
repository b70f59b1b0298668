/// The estimated costs of maintenance steps, in nanoseconds. Budgets use this unit, because no code here reads a clock.
enum MaintenanceCost {
    /// Finding a segment and looking at its header.
    static let segment = 150
    /// Reading a slot without its record.
    static let slot = 2
    /// Reading the digest of a bucket.
    static let bucket = 2
    /// Reading only the version of a record, or the beginning of its key.
    static let version = 15
    /// Reading a record.
    static let record = 60
    /// Freeing one record while its whole segment is being freed.
    static let free = 120
    /// Replacing, moving or removing a record, with cache misses on the record, its neighbours and its slab's header.
    static let change = 250

    /// The cost of returning this many bytes to the system, or of copying them.
    static func memory(bytes: Int) -> Int { max(0, bytes) >> 4 }
}
