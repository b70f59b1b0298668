import KVMetadata

/// How many keys a Redis database has in the layout that is not in force.
package struct StrandedKeyCount: Sendable {
    package let database: Int
    package let count: Int
    /// Whether the keys are in hash slots, although the database is unsharded.
    package let areInSlots: Bool
    /// The quoted names of a few keys.
    let examples: [String]
}

extension ClusterStatus {
    /// The databases with stranded keys, in ascending order.
    package var strandedKeys: [StrandedKeyCount] {
        let reports = Dictionary(grouping: statuses.flatMap(\.layouts), by: \.database)
        return reports.sorted { $0.key < $1.key }.compactMap { database, reports in
            guard let settled = reports.first(where: \.isSettled) else { return nil }
            let count = settled.isSharded ? settled.unshardedKeys : reports.reduce(0) { $0 + $1.slotKeys }
            guard count > 0 else { return nil }
            return StrandedKeyCount(
                database: database,
                count: Int(clamping: count),
                areInSlots: !settled.isSharded,
                examples: strandedKeyNames[database] ?? []
            )
        }
    }
}
