/// An in-memory registry without I/O. The directory registry, the cache of etcd and the simulation build on it.
package struct RegistryTable: Sendable {
    /// The revision of the last write; 0 before the first.
    package private(set) var revision: UInt64 = 0

    private var entries: [String: RegistryEntry] = [:]
    /// An index of the keys by ascending revision. Superseded items are removed once they are the majority.
    private var order: [(revision: UInt64, key: String)] = []

    package init() {}

    /// Writes the changes whose expected revisions match. They all get the same new revision.
    ///
    /// - Returns: the outcome of each change, in the same order.
    package mutating func replace(_ changes: [RegistryChange]) -> [RegistryOutcome] {
        let (outcomes, write) = evaluate(changes)
        apply(write)
        return outcomes
    }

    /// A dry run of `replace`. Of several changes to one key, the first that matches wins.
    package func evaluate(_ changes: [RegistryChange]) -> (outcomes: [RegistryOutcome], write: RegistrySnapshot) {
        let next = revision + 1
        var written: [String: RegistryEntry] = [:]
        var write = RegistrySnapshot(entries: [], revision: revision)
        let outcomes = changes.map { change -> RegistryOutcome in
            if let earlier = written[change.key] { return .conflict(earlier) }
            let current = entries[change.key]
            guard current?.revision ?? 0 == change.expected else { return .conflict(current) }
            let entry = RegistryEntry(key: change.key, value: change.value, revision: next)
            written[change.key] = entry
            write.entries.append(entry)
            write.revision = next
            return .written(revision: next)
        }
        return (outcomes, write)
    }

    /// Applies entries that already have revisions, which must be ascending. It skips those that are not newer than the
    /// table.
    package mutating func apply(_ snapshot: RegistrySnapshot) {
        let known = revision
        for entry in snapshot.entries where entry.revision > known { store(entry) }
        revision = max(known, snapshot.revision)
    }

    /// Returns the entries that were written after a revision, in ascending order. Pass 0 for all entries.
    package func entries(since revision: UInt64) -> [RegistryEntry] {
        var low = 0
        var high = order.count
        while low < high {
            let middle = (low + high) / 2
            if order[middle].revision > revision { high = middle } else { low = middle + 1 }
        }
        return order[low...].compactMap { place in
            entries[place.key].flatMap { $0.revision == place.revision ? $0 : nil }
        }
    }

    private mutating func store(_ entry: RegistryEntry) {
        entries[entry.key] = entry
        order.append((entry.revision, entry.key))
        if order.count > 2 * entries.count + 16 {
            order.removeAll { entries[$0.key]?.revision != $0.revision }
        }
    }
}
