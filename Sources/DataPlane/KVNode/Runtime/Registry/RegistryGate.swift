import KVDiskLog
import KVMembership
import KVMetadata
import KVRegistry
import KVReplica
import KVWire
import Synchronization

/// Every entry of the registry passes this gate before the node acts on it (rule R19 of docs/internals/replication.md).
///
/// The gate adds the entry to the node's `RegistryCopy`, and to the write-ahead log. So the flush that makes a write
/// durable also covers the view in which it was made. The gate refuses a registry of any generation but the copy's.
final class RegistryGate: Sendable {
    private struct State {
        var copy: RegistryCopy
        var awaitsRebuild: Bool
        var isLeftOut = false
    }

    private let log: NodeLog?
    private let ablations: Ablations
    private let state: Mutex<State>

    /// - Parameter copy: the copy that was recovered from the write-ahead log.
    init(_ node: NodeContext, copy: RegistryCopy) {
        log = node.log
        ablations = node.ablations
        state = Mutex(State(copy: copy, awaitsRebuild: RegistryGeneration.of(copy.entries) < copy.generation ?? 0))
    }

    var copy: RegistryCopy { state.withLock { $0.copy } }

    /// Whether the node may write to the registry: it neither waits for a new generation, nor has missed one.
    var isOpen: Bool { state.withLock { !$0.awaitsRebuild && !$0.isLeftOut } }

    /// Whether the registry was rebuilt without this node. The process must then exit.
    var isLeftOut: Bool { state.withLock { $0.isLeftOut } }

    /// Returns whether the node may act on these entries, which come from the registry itself.
    func admit(_ entries: [RegistryEntry]) -> Bool {
        state.withLock { state in
            if entries.isEmpty { return !state.awaitsRebuild }
            let found = RegistryGeneration.of(entries)
            if state.copy.generation == nil { setGeneration(found, in: &state) }
            guard found == state.copy.generation || ablations.contains(.generation) else {
                if found > state.copy.generation ?? 0 { state.isLeftOut = true }
                return false
            }
            state.awaitsRebuild = false
            record(entries, in: &state)
            return true
        }
    }

    /// Returns whether the node may act on these views, which another node has passed on. Those of an earlier
    /// generation are harmless: the rebuild has them from that node, and replaces them.
    /// - Parameter isAnswer: whether this node has asked for them, so that they prove a rebuild without it.
    func admit(views: [HeartbeatResponse.ViewEntry], isAnswer: Bool) -> Bool {
        if views.isEmpty { return true }
        let entries = views.map { RegistryEntry($0) }
        return state.withLock { state in
            guard let generation = state.copy.generation else { return true }
            guard RegistryGeneration.of(entries) <= generation || ablations.contains(.generation) else {
                if isAnswer { state.isLeftOut = true }
                return false
            }
            record(entries, in: &state)
            return true
        }
    }

    /// Rejects all earlier generations from now on. It is durable after the write-ahead log's next flush.
    /// - Returns: the copy, which has all that was admitted before, or nil if the node is at a later generation.
    func promise(_ generation: UInt64) -> RegistryCopy? {
        state.withLock { state in
            guard !state.isLeftOut, generation >= state.copy.generation ?? 0,
                generation > RegistryGeneration.of(state.copy.entries)
            else { return nil }
            setGeneration(generation, in: &state)
            state.awaitsRebuild = !ablations.contains(.generation)
            return state.copy
        }
    }

    private func setGeneration(_ generation: UInt64, in state: inout State) {
        state.copy.generation = generation
        log?.records.setNote(NodeLogMetadata.generation, to: NodeLogMetadata.bytes([generation]))
    }

    private func record(_ entries: [RegistryEntry], in state: inout State) {
        for entry in entries {
            if let note = state.copy.take(entry) { log?.records.setNote(note.name, to: note.bytes) }
        }
    }
}
