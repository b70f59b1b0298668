package import KVDiskLog
import KVMetadata
package import KVRegistry
import KVReplica
import KVWire

/// The newest entry of each key of the registry that a node has seen, and the generation that it follows. A node keeps
/// this in its write-ahead log, so that the registry can be rebuilt from the nodes (rule R19 of
/// docs/internals/replication.md).
package struct RegistryCopy: Sendable {
    /// How a registry compares with a copy.
    package enum Standing: Sendable {
        /// The registry has all that the copy has.
        case sound
        /// The registry has lost writes, or the node waits for its next generation.
        case stale
        /// The registry was rebuilt, and the node took no part in that.
        case rebuiltWithoutNode
    }

    /// The only generation that the node accepts, or nil if it has neither seen nor promised one.
    var generation: UInt64?
    private var byKey: [String: RegistryEntry] = [:]

    /// Decodes the copy from the notes of a node's write-ahead log.
    package init(notes: [String: [UInt8]] = [:]) {
        generation = NodeLogMetadata.numbers(notes[NodeLogMetadata.generation] ?? []).first
        for name in notes.keys where name.hasPrefix(NodeLogMetadata.registryPrefix) {
            let key = String(name.dropFirst(NodeLogMetadata.registryPrefix.count))
            guard let (revision, value) = NodeLogMetadata.registryEntry(key, in: notes) else { continue }
            byKey[key] = RegistryEntry(key: key, value: value, revision: revision)
        }
    }

    /// Reads a data directory's copy, without its records. The copy is empty if the directory is, or is unusable.
    /// - Throws: an error of the disk. That may pass, and the node would then join as if it had never run.
    package init(peekingAt disk: any Disk) throws(DiskError) {
        var notes: [String: [UInt8]] = [:]
        do throws(LogError) { notes = try LogReplay(disk: disk, identity: nil).peekAtNotes() } catch {
            if case .disk(let cause) = error { throw cause }
        }
        self.init(notes: notes)
    }

    init(_ report: GetRegistryCopyResponse) {
        generation = report.generation
        for entry in report.entries { _ = take(RegistryEntry(entry)) }
    }

    /// The entries in the order in which they were written.
    package var entries: [RegistryEntry] { byKey.values.sorted { ($0.revision, $0.key) < ($1.revision, $1.key) } }

    /// Whether the copy has the cluster's identity, without which a node cannot start from it.
    package var knowsCluster: Bool { byKey["cluster"] != nil }

    /// - Parameter registry: all entries of a registry.
    package func standing(of registry: [RegistryEntry]) -> Standing {
        guard let generation else { return .sound }
        let found = RegistryGeneration.of(registry)
        guard found == generation else { return found > generation ? .rebuiltWithoutNode : .stale }
        let keptCount = registry.count { entry in byKey[entry.key].map { $0.revision <= entry.revision } ?? false }
        return keptCount == byKey.count ? .sound : .stale
    }

    /// Keeps the entry if it is newer than the known one, and then returns the note for the write-ahead log.
    mutating func take(_ entry: RegistryEntry) -> (name: String, bytes: [UInt8])? {
        guard entry.revision > byKey[entry.key]?.revision ?? 0 else { return nil }
        byKey[entry.key] = entry
        return (NodeLogMetadata.registryPrefix + entry.key, NodeLogMetadata.bytes([entry.revision]) + entry.value)
    }
}

extension RegistryEntry {
    init(_ entry: HeartbeatResponse.ViewEntry) {
        self.init(key: entry.key, value: entry.value, revision: entry.revision)
    }
}
