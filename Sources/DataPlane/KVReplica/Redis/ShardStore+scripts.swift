package import KVCore
import KVRedisCommands
import KVRedisKeys
import KVStorage
import KVWire
import Synchronization

/// One of the two lists in which every replica keeps the scripts that EVAL has stored in a database.
enum ScriptList {
    /// The scripts that stay until others have pushed them out.
    case kept(database: Int)
    /// The newest of the scripts that release 0.2.0 has stored for a day.
    case expiring(database: Int)

    fileprivate var number: Int {
        switch self {
        case .kept(let database): database
        case .expiring(let database): RedisPartition.databaseCount + database
        }
    }
}

extension ShardStore {
    var hasListedScripts: Bool { recentKeys.withLock { !$0.isEmpty } }

    func withScripts<Result: Sendable>(_ list: ScriptList, _ body: (inout RecentKeys) -> Result) -> Result {
        recentKeys.withLock { body(&$0[list.number, default: RecentKeys()]) }
    }

    /// Keeps the lists of scripts up to date. Call it for each record that is stored or renewed.
    /// - Parameter deadline: 0 for a tombstone.
    @inline(__always)
    package func listIfScript(_ key: UnsafeRawBufferPointer, version: Version, deadline: UInt64) {
        // The key of a script ends with "!s" and 40 digits.
        if key.count > 42, key[key.count &- 42] == UInt8(ascii: "!") { list(key, version: version, deadline: deadline) }
    }

    @inline(never)
    private func list(_ key: UnsafeRawBufferPointer, version: Version, deadline: UInt64) {
        guard let group = RecordGroup(ofRecord: key), group.kind == .script else { return }
        let key = Array(key)
        let isKept = ScriptRetention.isMark(deadline: deadline)
        withScripts(.kept(database: group.database)) {
            isKept ? $0.noteWrite(of: key, version: version) : $0.remove(key)
        }
        withScripts(.expiring(database: group.database)) { scripts in
            guard deadline != 0, !isKept else { return scripts.remove(key) }
            scripts.noteWrite(of: key, version: version)
            guard scripts.count > 2 * ScriptRetention.maxCount else { return }
            for old in scripts.ordered.dropLast(ScriptRetention.maxCount) { scripts.remove(old) }
        }
    }
}
