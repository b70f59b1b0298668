package import KVCore
import KVRedisCommands
import KVRedisKeys
import KVStorage
import KVWire
import Synchronization

extension ShardStore {
    /// Lends the list of the scripts that EVAL has stored in a database. They stay until others have pushed them out.
    func withScripts<Result: Sendable>(of database: Int, _ body: (inout RecentKeys) -> Result) -> Result {
        recentKeys.withLock { body(&$0[database, default: RecentKeys()]) }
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
        withScripts(of: group.database) { scripts in
            if ScriptRetention.isMark(deadline: deadline) {
                scripts.noteWrite(of: key, version: version)
            } else {
                scripts.remove(key)
            }
        }
    }
}
