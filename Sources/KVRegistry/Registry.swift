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
    /// The revision of the value to replace; 0 = the key must not exist.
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
    /// The key has another revision; with what is there. With etcd, the change may have been written and replaced
    /// since.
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
    /// For log and status: a directory's path, or etcd's addresses.
    var location: String { get }

    /// All entries, as of a moment after the call began.
    func read() async throws(RegistryError) -> RegistrySnapshot

    /// Finds out whether the registry takes writes, and changes nothing. The result may be up to 3 seconds old.
    ///
    /// - Throws: what a write would throw.
    func check() async throws(RegistryError)

    /// Each change stands alone: it is written, or is in conflict, whatever becomes of the others. One write for all
    /// of them; etcd needs one for every hundred.
    ///
    /// - Returns: what became of each change, in their order.
    func replace(_ changes: [RegistryChange]) async throws(RegistryError) -> [RegistryOutcome]

    /// What changed after a revision, by ascending revision. May skip values that were replaced soon, never a key's
    /// last one. Ends only when the task is cancelled: it outlives lost connections and a registry that is away for a
    /// time.
    func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot>

    /// Of these process numbers, those that have ended for certain. Only the registry of one machine knows; etcd says
    /// none.
    func ended(_ processes: [UInt64]) async -> Set<UInt64>

    /// This process lives, under this number, until the kernel ends it. Call once, before anything is registered for
    /// the process.
    ///
    /// - Throws: `nodeIsRunning` if another living process has begun under the same node name.
    func begin(process: UInt64, node: String) async throws(RegistryError)
}
