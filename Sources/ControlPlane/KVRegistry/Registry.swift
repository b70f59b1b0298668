/// A value of the registry, with the revision of the write that put it there.
package struct RegistryEntry: Sendable, Hashable {
    package var key: String
    package var value: [UInt8]
    package var revision: UInt64

    package init(key: String, value: [UInt8], revision: UInt64) {
        self.key = key
        self.value = value
        self.revision = revision
    }
}

/// A compare-and-set of one key.
package struct RegistryChange: Sendable, Hashable {
    package var key: String
    /// The revision of the value to replace, or 0 if the key must not exist.
    package var expected: UInt64
    package var value: [UInt8]

    package init(key: String, expected: UInt64, value: [UInt8]) {
        self.key = key
        self.expected = expected
        self.value = value
    }
}

package enum RegistryOutcome: Sendable, Hashable {
    case written(revision: UInt64)
    /// The key does not have the expected revision; the payload is its current entry. With etcd, the change may also
    /// have been written and then overwritten.
    case conflict(RegistryEntry?)
}

/// Entries, and the revision of the whole registry at which they were read.
package struct RegistrySnapshot: Sendable, Hashable {
    package var entries: [RegistryEntry]
    package var revision: UInt64

    package init(entries: [RegistryEntry], revision: UInt64) {
        self.entries = entries
        self.revision = revision
    }
}

/// A small store with compare-and-set that all servers of a cluster share.
///
/// Its revision grows with each write. Keys that were written together have the same revision. No key is ever removed.
package protocol Registry: Sendable {
    /// The directory's path or etcd's addresses, for logs and the status.
    var location: String { get }

    /// Reads all entries. The read is linearizable.
    func read() async throws(RegistryError) -> RegistrySnapshot

    /// Checks that the registry accepts writes, without changing anything. The result may be up to 3 seconds old.
    ///
    /// - Throws: the error that a write would throw.
    func check() async throws(RegistryError)

    /// Applies a compare-and-set for each change. Each succeeds or conflicts independently of the others. They are
    /// committed in one write, except that etcd needs one transaction for every 48 changes.
    ///
    /// - Returns: the outcome of each change, in the same order.
    func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome]

    /// Watches for changes after a revision, in ascending order. Intermediate values may be skipped, but never a key's
    /// latest one. The stream survives outages of the registry, and ends only when the task is cancelled.
    func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot>

    /// Returns those of the processes that have certainly exited. Only the directory registry can tell; etcd returns
    /// none.
    func ended(_ processes: [UInt64]) async -> Set<UInt64>

    /// Marks this process as alive until it exits. Call it once, before anything is registered for the process.
    ///
    /// - Throws: `nodeIsRunning` if another live process has the same node name.
    func begin(process: UInt64, node: String) async throws(RegistryError)
}
