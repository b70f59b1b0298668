internal import KVAdmin
package import KVCluster
internal import KVDiskLog
internal import KVRegistry
internal import KVSharding
internal import KVStatus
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
        ClusterSettings(durability: level, format: DataFormat.newest)
    }

    /// Changes the level at once.
    package func setDurability(_ level: ClusterSettings.Durability) {
        let request = ChangeSettingsRequest(change: SettingsChange(durability: level))
        administerAtOnce { service, _ in _ = try await service.call(request) }
    }

    /// Settings were written to the registry.
    func noteSettings(_ json: [UInt8], revision: UInt64) {
        guard let settings = try? ClusterSettings(json: json) else { return }
        guard settings.durability != durability else { return }
        log("the cluster's level is \(settings.durability)")
        levelChange = LevelChange(level: settings.durability, revision: revision)
    }

    /// A process has read the registry.
    func followLevelChange() {
        guard let change = levelChange, change.knownAt == nil,
            processes.values.allSatisfy({ hello(of: $0).registryRevision >= change.revision })
        else { return }
        levelChange?.knownAt = now
    }
}
