import KVBackup
import KVCore
import KVOperations
import KVShardMap
import KVWire
import ShardKV

/// Finds the keys of one database of the cluster that any client has written or deleted.
///
/// It reads the changes of the database's shards. If those have a gap, or the token may not read whole shards, it lists
/// all keys and compares their versions, which takes longer.
final class TargetChanges {
    /// A key's new version, or nil if it was deleted.
    private typealias Change = (name: Name, version: Entry.Version?)

    private static let concurrentShards = 16

    private let target: TargetDatabase
    private var versions: [Name: Entry.Version] = [:]
    /// The position up to which `versions` has each shard's changes, or nil if the keys must be listed.
    private var positions: [(shard: Int, position: Version)]?
    private var mayReadShards = true

    init(of target: TargetDatabase) { self.target = target }

    /// Whether the key may have existed at the last `take`.
    func mayExist(_ name: Name) -> Bool { versions[name] != nil }

    /// Returns the keys that have changed since the last call, or all keys at the first call.
    /// - Parameter expected: returns the keys that should exist. A listing does not show which keys were deleted.
    func take(expected: () -> [[UInt8]]) async throws -> [Name] {
        if let changes = try? await readChanges() {
            for (name, version) in changes { versions[name] = version }
            return changes.map(\.name)
        }
        positions = await readPositions()
        let listing = try await target.versions()
        let previous = exchange(&versions, with: listing)
        let written: [Name] = listing.compactMap { previous[$0.key] == $0.value ? nil : $0.key }
        return written + expected().map(Name.init).filter { !mayExist($0) }
    }

    /// Returns nil if some changes are unknown.
    private func readChanges() async throws -> [Change]? {
        guard let start = positions else { return nil }
        let reader = try await ShardReader(target.session)
        let prefix = target.keyPrefix
        let results = try await start.concurrentMap(limit: Self.concurrentShards) { shard, position in
            var changes: [Change] = []
            let end = try await reader.changes(of: shard, since: position) { records in
                for record in records where record.key.starts(with: prefix) {
                    guard let name = TargetDatabase.name(ofRecord: record.key) else { continue }
                    changes.append((name, record.deleted ? nil : record.version.rawValue))
                }
            }
            return (shard: shard, end: end, changes: changes)
        }
        if results.contains(where: { $0.end.isGap }) { return nil }
        positions = results.map { ($0.shard, $0.end.position) }
        return results.flatMap { $0.changes }
    }

    private func readPositions() async -> [(shard: Int, position: Version)]? {
        guard mayReadShards else { return nil }
        do {
            let reader = try await ShardReader(target.session)
            let home = target.keyPrefix.withUnsafeBytes(target.routing.shard(of:))
            let shards = target.isSharded ? Array(try await target.session.shardMap().shards) : [home]
            return try await shards.concurrentMap(limit: Self.concurrentShards) {
                (shard: $0, position: try await reader.position(of: $0))
            }
        } catch {
            mayReadShards = (error as? CommandFailure)?.isTransient == true
            return nil
        }
    }
}
