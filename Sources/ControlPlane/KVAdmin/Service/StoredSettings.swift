package import KVMetadata
package import KVRegistry
import KVStatus
import KVWire

/// Reads and writes the cluster's settings in the registry.
package struct StoredSettings: Sendable {
    private let registry: any Registry
    private let onChange: ChangeObserver

    package init(_ registry: any Registry, onChange: @escaping ChangeObserver = { _ in }) {
        self.registry = registry
        self.onChange = onChange
    }

    /// Applies a change, unless the result is invalid or a node of the cluster cannot meet it.
    /// - Returns: the settings in force. An empty change only reads them.
    func change(_ change: SettingsChange) async throws(RPCError) -> SettingsReport {
        while true {
            let record = try await registry.record()
            guard let (settings, revision) = record.settings else {
                throw RPCError(
                    .failedPrecondition,
                    "no server has started with \(registry.location): check --registry, or give the options to "
                        + "shardkv init --registry REGISTRY --nodes N"
                )
            }
            let next = settings.applying(change)
            if next == settings { return SettingsReport(settings, revision: revision) }
            if let fault = next.fault { throw RPCError(.invalidArgument, fault) }
            let nodes = record.nodesThatMustMeetSettings
            let capacities = next.nodes.filter { nodes.contains($0.node) }
            // The only change of the level is the way back from one that release 0.3.0 has lowered.
            let hasDisks = settings.durability != .memory || capacities.contains(where: \.hasDisk)
            if let objection = change.objection(toLevelWithDisks: hasDisks) {
                throw RPCError(.failedPrecondition, "nothing was changed: \(objection)")
            }
            let objections = capacities.compactMap(next.objection)
            if let first = objections.first {
                let others = objections.count > 1 ? " (\(objections.count) nodes cannot meet the settings)" : ""
                throw RPCError(.failedPrecondition, "nothing was changed: \(first)\(others)")
            }
            do throws(RegistryError) {
                if let written = try await replace(revision, by: next) {
                    next.changes(since: settings).forEach(onChange)
                    return SettingsReport(next, revision: written)
                }
            } catch {
                for line in next.changes(since: settings) { onChange("may have \(line)") }
                throw RPCError(.unavailable, "the settings may or may not have changed: \(error.message)")
            }
        }
    }

    /// Stores the options of `shardkv init`, from which the cluster's first server creates the settings.
    /// - Returns: the existing settings if a server has already started, in which case `choices` is ignored. Otherwise
    ///   nil.
    func prepare(_ choices: SettingsChange) async throws(RegistryError) -> ClusterSettings? {
        while true {
            let record = try await ClusterRecord(reading: registry)
            if let settings = record.settings { return settings.value }
            if choices == record.initialSettings?.value ?? SettingsChange() { return nil }
            let expected = record.initialSettings?.revision ?? 0
            _ = try await registry.replace([
                RegistryChange(key: SettingsChange.initialKey, expected: expected, value: choices.json)
            ])
        }
    }

    /// Records the capacity of a starting node, unless the node cannot meet the settings.
    /// - Parameter initial: the settings to store if the cluster has none yet.
    /// - Returns: the settings that the node must meet, and whether the cluster had them before.
    package func record(_ capacity: NodeCapacity, initial: ClusterSettings) async throws(RegistryError)
        -> (settings: ClusterSettings, existed: Bool)
    {
        while true {
            let stored = try await ClusterRecord(reading: registry).settings
            let next = (stored?.value ?? initial).recording(capacity)
            if next == stored?.value || next.objection(to: capacity) != nil { return (next, stored != nil) }
            if try await replace(stored?.revision ?? 0, by: next) != nil { return (next, stored != nil) }
        }
    }

    /// Replaces the settings by compare-and-set. Returns the new revision, or nil if they have changed since
    /// `revision`.
    private func replace(_ revision: UInt64, by settings: ClusterSettings) async throws(RegistryError) -> UInt64? {
        let change = RegistryChange(key: ClusterSettings.key, expected: revision, value: settings.json)
        guard case .written(let written)? = try await registry.replace([change]).first else { return nil }
        return written
    }
}

extension ClusterRecord {
    /// The nodes against which a change of the settings is checked. A removed node is included only while it still
    /// holds a replica.
    fileprivate var nodesThatMustMeetSettings: Set<String> {
        let holders = Set(views.values.flatMap(\.replicas).map(\.node))
        return nodesInUse.subtracting(isPlanned ? policy?.removed ?? [] : []).union(holders)
    }
}
