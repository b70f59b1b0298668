/// Decides which bulk deletions of records `shardkv redis protect` forbids.
package struct DatabaseProtection {
    private let databases: [Int]

    /// - Parameter databases: the protected Redis databases.
    package init(of databases: [Int]) { self.databases = databases }

    /// Returns why the records with a prefix must not be deleted, or nil if none of them can be protected.
    package func objection(toDeleting prefix: [UInt8]) -> String? {
        let affected = databases.first { database in
            ["{db\(database)}", "{db\(database)."].contains { tag in
                prefix.starts(with: tag.utf8) || tag.utf8.starts(with: prefix)
            }
        }
        return affected.map {
            "database \($0) is protected against bulk deletions; "
                + "an operator can allow them with shardkv redis protect \($0) --off"
        }
    }

    /// Returns why the shards must not be erased, or nil if they may be. Every shard counts as protected, because a
    /// sharded database has keys in all of them.
    package func objection(toErasing shards: [Int]) -> String? {
        guard !shards.isEmpty, let reason = objection(toDeleting: []) else { return nil }
        return "the shard map would erase \(shards.listedShards), but \(reason)"
    }
}
