import KVAdmin
import KVCore
import KVDiskLog
import KVMetadata
import KVNode
import KVRegistry
import KVRegistryBackends
import KVReplica
import KVShardMap
import KVStatus
import KVWire
import Logging
import Synchronization

/// Applies the cluster's settings (durability level, size limits and format) to a server. It chooses the settings of a
/// new cluster, refuses to start if the node lacks the disk, the memory or the format that they require, and logs their
/// changes.
final class SettingsReloader: Sendable {
    /// The settings at startup, which determine how the server divides its memory. They are the cluster's, or the ones
    /// that this server would choose for a new cluster.
    let atStart: ClusterSettings

    private let options: SettingsChange
    private let capacity: NodeCapacity
    private let registry: any Registry
    private let logger: Logger
    /// The settings and the error that were logged last, so that only changes are logged.
    private let logged = Mutex<(settings: SettingsChange?, fault: String?)>((nil, nil))

    /// Determines the settings at startup. It writes nothing to the registry, so that a start that fails early does not
    /// commit a new cluster to its settings.
    /// - Throws: if the node cannot meet the settings.
    init(
        _ configuration: NodeServer.Configuration,
        in record: ClusterRecord,
        of registry: GenerationalRegistry,
        _ logger: Logger
    ) throws(StartFailure) {
        let memory = configuration.memory
        let hasDisk = configuration.dataDirectory != nil
        let existing = record.settings?.value
        let choices = [configuration.settings, record.initialSettings?.value ?? SettingsChange()]
        let settings = existing ?? Self.settingsOfNewCluster(choices, hasDisk: hasDisk, memory)
        if let objection = configuration.settings.objection(toLevelWithDisks: hasDisk) { throw StartFailure(objection) }
        if existing == nil, let objection = record.initialSettings?.value.objection(toLevelWithDisks: hasDisk) {
            throw StartFailure("change the options of shardkv init, and run it again: \(objection)")
        }
        // Only servers on one machine can do without etcd.
        if existing == nil, !hasDisk, registry.store is EtcdRegistry, choices.allSatisfy({ $0.durability == nil }) {
            throw StartFailure(
                "a new cluster with etcd is durable, so \(configuration.node) needs --data-dir DIR. For a cluster "
                    + "that loses all data when its servers stop, give --durability memory instead"
            )
        }
        if let fault = settings.fault { throw StartFailure(fault) }
        atStart = settings
        options = configuration.settings
        capacity = NodeCapacity(
            node: configuration.node,
            hasDisk: hasDisk,
            requestBytes: memory.requestBytes,
            formats: ClusterSettings.leastFormat...DataFormat.newest
        )
        self.registry = registry
        self.logger = logger
        try requireMet(settings, exist: existing != nil)
    }

    /// Chooses the settings of a new cluster.
    /// - Parameter choices: the explicitly requested values. Later elements override earlier ones.
    static func settingsOfNewCluster(_ choices: [SettingsChange], hasDisk: Bool, _ memory: MemoryLimits)
        -> ClusterSettings
    {
        let keyBytes = choices.compactMap(\.maxKeyBytes).last ?? Limits.defaultMaxKeyBytes
        func settings(valueBytes: Int) -> ClusterSettings {
            let limits = Limits(maxKeyBytes: keyBytes, maxValueBytes: valueBytes)
            return ClusterSettings(durability: hasDisk ? .durable : .memory, limits: limits, format: DataFormat.newest)
        }
        if let chosen = choices.compactMap(\.maxValueBytes).last { return settings(valueBytes: chosen) }
        // No limit on values was requested, so halve the default until it suits this server's memory.
        var fitting = settings(valueBytes: Limits.defaultMaxValueBytes)
        while fitting.limits.maxValueBytes > 1024, fitting.limits.maxPayloadBytes > memory.modestRequestBytes {
            fitting = settings(valueBytes: fitting.limits.maxValueBytes / 2)
        }
        return fitting
    }

    /// Writes the node's capacity, and the settings of a new cluster, to the registry. Call it just before the node
    /// registers.
    /// - Throws: if the node cannot satisfy the settings, which may have changed since this object was created.
    func join() async throws {
        let (settings, existed) = try await StoredSettings(registry).record(capacity, initial: atStart)
        try requireMet(settings, exist: existed)
        reportOptions(under: settings)
    }

    /// Logs any change of the settings.
    func follow(_ settings: NodeSettings) {
        logged.withLock { logged in
            let current = SettingsChange(to: settings.value)
            let fault = settings.fault
            if current != logged.settings {
                logger.info("the cluster's settings are\(logged.settings == nil ? "" : " now") \(current.options)")
            }
            if let fault, fault != logged.fault {
                logger.error("the cluster's new settings are unreadable, so the old ones remain in effect: \(fault)")
            }
            logged = (current, fault)
        }
    }

    /// Returns why the running node cannot satisfy the settings, or nil if it can. A change is checked against the
    /// nodes in use, so this happens only to a node that was not in the shard map at the time.
    func objection(to settings: NodeSettings) -> String? { settings.value.objection(to: capacity) }

    private func requireMet(_ settings: ClusterSettings, exist: Bool) throws(StartFailure) {
        if capacity.hasDisk, settings.durability != .durable {
            throw StartFailure(
                """
                \(capacity.node) has a disk, but the cluster's durability level is \(settings.durability). If the \
                cluster has disks, first run shardkv settings --durability durable with release 0.3.0. \
                Otherwise omit --data-dir. \(ClusterSettings.howToChangeKind)
                """
            )
        }
        guard let objection = settings.objection(to: capacity) else { return }
        let mayChange = exist && settings.limits.maxPayloadBytes > capacity.requestBytes
        let command = "shardkv settings --registry \(registry.location.quotedForShell)"
        let change = mayChange ? ", or change the settings with \(command)" : ""
        throw StartFailure("\(capacity.node) cannot meet the cluster's settings: \(objection)\(change)")
    }

    private func reportOptions(under settings: ClusterSettings) {
        let ignored = options.differing(from: settings)
        guard !ignored.isEmpty else { return }
        logger.warning(
            """
            \(ignored.options) has no effect, because the cluster already has settings. To change them, run: shardkv \
            settings \(ignored.options)
            """
        )
    }
}
