package import KVCluster
internal import KVDiskLog
internal import KVRegistry
internal import KVSharding
internal import KVWire

/// The cluster's level of durability, which an operator may change while it runs.
extension SimulatedCluster {
    struct LevelChange {
        let level: ClusterSettings.Durability
        let revision: UInt64
        /// From when on all processes have known of it.
        var knownAt: UInt64?
    }

    /// The level of writes that name none.
    package var durability: ClusterSettings.Durability {
        levelChange?.level ?? (hasDisks ? isDurableByDefault ? .durable : .logged : .memory)
    }

    /// Since when every process has made the writes durable that name no level, or nil if one may not.
    var durableSince: UInt64? { durability == .durable ? levelChange.map(\.knownAt) ?? 0 : nil }

    func settings(_ level: ClusterSettings.Durability) -> ClusterSettings {
        ClusterSettings(durability: level, format: isUpgraded ? DataFormat.newest : firstFormat)
    }

    /// As `shardkv settings --upgrade-format` does it. A registry that is not sound leaves the format as it is.
    package func upgradeFormat() {
        let entry = registry.table.entries(since: 0).first { $0.key == ClusterSettings.key }
        guard levelChange == nil, !needsRebuild else { return }
        log("the cluster's format is \(DataFormat.newest)")
        isUpgraded = true
        let value = settings(durability).json
        _ = replace([RegistryChange(key: ClusterSettings.key, expected: entry?.revision ?? 0, value: value)])
    }

    /// As `shardkv settings` does it.
    package func setDurability(_ level: ClusterSettings.Durability) {
        repairRegistry()
        log("the cluster's level is \(level)")
        let revision = registry.table.entries(since: 0).first { $0.key == ClusterSettings.key }?.revision ?? 0
        let value = settings(level).json
        _ = replace([RegistryChange(key: ClusterSettings.key, expected: revision, value: value)])
        levelChange = LevelChange(level: level, revision: registry.table.revision)
    }

    /// A process has read the registry.
    func followLevelChange() {
        guard let change = levelChange, change.knownAt == nil,
            processes.values.allSatisfy({ hello(of: $0).registryRevision >= change.revision })
        else { return }
        levelChange?.knownAt = now
    }
}
