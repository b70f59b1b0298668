package import KVCore
import KVWire

/// The cluster-wide durability level, size limits and format, stored in the registry under `key`.
///
/// The value also records each node's capacity. Starting a node and changing the settings both update this one value by
/// compare-and-set. So the two cannot race, and leave a running node with settings that it cannot support.
package struct ClusterSettings: Sendable, Hashable {
    /// Where a write is when it is acknowledged. A cluster is durable if its nodes have disks.
    package enum Durability: String, Sendable, CaseIterable, RegistryField {
        case memory
        /// Writes do not wait for the disks. Only settings stored by release 0.3.0 have it, and no node starts with it.
        case logged
        case durable
    }

    package static let key = "settings"
    /// The format of clusters and programs that name none.
    fileprivate static let firstFormat = 5
    /// The oldest format of a cluster in which this program runs. It still reads the files of older ones.
    package static let leastFormat = 6
    package static let maxSlackMilliseconds = 86_400_000
    package static let howToChangeKind =
        "To switch between disk and in-memory storage, restore a backup into a new cluster"

    package private(set) var durability: Durability
    /// The limits of new writes.
    package private(set) var limits: Limits
    /// The greatest limits that the cluster has ever had. No stored key or value exceeds them.
    package private(set) var storedLimits: Limits
    /// The format of all that the nodes store and send to each other. It only grows.
    package private(set) var format: Int
    /// The capacity that each node reported at its last start, ordered by node name.
    package private(set) var nodes: [NodeCapacity] = []
    /// The time up to which backups can restore all shards, in milliseconds since 1970. It is kept here because every
    /// node follows this value.
    package private(set) var lastBackupMilliseconds: UInt64?
    /// Whether `shardkv backup --follow` keeps that time up to date.
    package private(set) var hasContinuousBackups = false
    /// The path of the last recorded backup or series, on the host that took it.
    package private(set) var backupPath: String?
    /// The earliest time that the series of backups can restore, in milliseconds since 1970.
    package private(set) var firstBackupMilliseconds: UInt64?
    /// Whether the series keeps less history than it is configured to.
    package private(set) var isRecoveryWindowShort = false
    /// Whether the series has no room to keep the backups from before a loss beside new good ones.
    package private(set) var isBackupVolumeTight = false
    /// The Redis databases that refuse flushes, in ascending order.
    package private(set) var protectedDatabases: [Int] = []
    /// The Redis databases that are sharded, in ascending order. The nodes note them here, where the loss of a shard
    /// cannot erase them (rule M8 of docs/internals/change-capture.md).
    package private(set) var shardedDatabases: [Int] = []
    /// The most bytes that a Redis database may take at each node, for the databases that have a limit.
    package private(set) var databaseLimits: [Int: Int] = [:]
    /// By how many milliseconds a renewed key may outlive its TTL, for the Redis databases that have a slack.
    package private(set) var databaseSlacks: [Int: Int] = [:]
    package var unknownFields = UnknownFields()

    package init(durability: Durability, limits: Limits = Limits(), format: Int = leastFormat) {
        self.format = format
        self.durability = durability
        self.limits = limits
        storedLimits = limits
    }

    package func applying(_ change: SettingsChange) -> ClusterSettings {
        var next = self
        next.durability = change.durability ?? durability
        next.format = max(format, change.format ?? format)
        next.limits.maxKeyBytes = change.maxKeyBytes ?? limits.maxKeyBytes
        next.limits.maxValueBytes = change.maxValueBytes ?? limits.maxValueBytes
        next.storedLimits.maxKeyBytes = max(storedLimits.maxKeyBytes, next.limits.maxKeyBytes)
        next.storedLimits.maxValueBytes = max(storedLimits.maxValueBytes, next.limits.maxValueBytes)
        next.hasContinuousBackups = change.hasContinuousBackups ?? hasContinuousBackups
        // A backup by hand must not hide that the continuous ones fail.
        let recordsBackup =
            change.hasContinuousBackups == true || !next.hasContinuousBackups && change.lastBackupMilliseconds != nil
        if recordsBackup { next.lastBackupMilliseconds = change.lastBackupMilliseconds }
        if recordsBackup || change.hasContinuousBackups == false {
            next.firstBackupMilliseconds = change.firstBackupMilliseconds
            next.isRecoveryWindowShort = change.isRecoveryWindowShort
            next.isBackupVolumeTight = change.isBackupVolumeTight
        }
        if change.lastBackupMilliseconds != nil, change.hasContinuousBackups == true || !next.hasContinuousBackups {
            next.backupPath = change.backupPath
        }
        next.protectedDatabases = Set(protectedDatabases).subtracting(change.unprotect).union(change.protect).sorted()
        for (database, bytes) in change.databaseLimits { next.databaseLimits[database] = bytes == 0 ? nil : bytes }
        for (database, slack) in change.databaseSlacks { next.databaseSlacks[database] = slack == 0 ? nil : slack }
        return next
    }

    package func recording(_ capacity: NodeCapacity) -> ClusterSettings {
        var next = self
        next.nodes = (nodes.filter { $0.node != capacity.node } + [capacity]).sorted { $0.node < $1.node }
        return next
    }

    package func noting(shardedDatabases databases: [Int]) -> ClusterSettings {
        var next = self
        next.shardedDatabases = Set(shardedDatabases + databases).sorted()
        return next
    }

    /// The reason why these settings are invalid, or nil if they are valid.
    package var fault: String? {
        let key = limits.maxKeyBytes
        let value = limits.maxValueBytes
        let largest = Limits.largestPayloadBytes
        if databaseLimits.contains(where: { RedisPartition(database: $0.key, number: 0) == nil || $0.value < 0 }) {
            return "a memory limit needs a database from 0 to 15, and a size above 0"
        }
        for (database, slack) in databaseSlacks
        where RedisPartition(database: database, number: 0) == nil || !(1...Self.maxSlackMilliseconds ~= slack) {
            return "a slack needs a database from 0 to 15, and a duration of at most a day"
        }
        if protectedDatabases.contains(where: { RedisPartition(database: $0, number: 0) == nil }) {
            return "only the databases 0 to 15 can be protected"
        }
        if shardedDatabases.contains(where: { RedisPartition(database: $0, number: 0) == nil }) {
            return "only the databases 0 to 15 can be sharded"
        }
        if key < 1 { return "--max-key-bytes must be above 0" }
        if value < 1 { return "--max-value-bytes must be above 0" }
        guard key > largest || value > largest || limits.maxPayloadBytes > largest else { return nil }
        return "--max-value-bytes and --max-key-bytes are too large: their sum plus 1 KiB must fit in a request (limit "
            + "\(SettingsChange.text(bytes: largest)))"
    }

    /// Explains why a node cannot meet these settings and how to fix that. Returns nil if the node can meet them.
    package func objection(to capacity: NodeCapacity) -> String? {
        if format > capacity.formats.upperBound {
            return "format \(format) is too new for the release on \(capacity.node), which supports formats up to "
                + "\(capacity.formats.upperBound): run a newer release there"
        }
        if format < capacity.formats.lowerBound {
            return "format \(format) is too old for the release on \(capacity.node), which needs at least "
                + "\(capacity.formats.lowerBound): run release 0.3.0 on all nodes, and then run that release's "
                + "shardkv settings --upgrade-format"
        }
        if durability != .memory, !capacity.hasDisk {
            return "a durable cluster needs disks, and \(capacity.node) has none: start it with --data-dir DIR. "
                + Self.howToChangeKind
        }
        guard limits.maxPayloadBytes > capacity.requestBytes else { return nil }
        return "values of \(SettingsChange.text(bytes: limits.maxValueBytes)) make requests of "
            + "\(limits.maxPayloadBytes) bytes, and \(capacity.node) has memory for \(capacity.requestBytes): "
            + "raise --max-memory or --max-connection-memory there"
    }
}

/// The resources of a node that determine which cluster settings it can support.
package struct NodeCapacity: Sendable, Hashable {
    package let node: String
    package let hasDisk: Bool
    /// The size of the largest request that the node has enough memory to receive and store.
    package let requestBytes: Int
    /// The formats that the node's program can read and write.
    package let formats: ClosedRange<Int>
    /// Whether the node's program keeps rule M7 of docs/internals/change-capture.md.
    package private(set) var enforcesLayouts = true
    package var unknownFields = UnknownFields()

    package init(
        node: String,
        hasDisk: Bool,
        requestBytes: Int,
        formats: ClosedRange<Int> = ClusterSettings.leastFormat...ClusterSettings.leastFormat
    ) {
        self.formats = formats
        self.node = node
        self.hasDisk = hasDisk
        self.requestBytes = requestBytes
    }
}

/// The settings given on a command line. A nil field leaves its setting unchanged.
package struct SettingsChange: Sendable, Hashable {
    /// The registry key under which `shardkv init` leaves its settings for the server that bootstraps the cluster.
    package static let initialKey = "initial-settings"

    package var durability: ClusterSettings.Durability?
    package var maxKeyBytes: Int?
    package var maxValueBytes: Int?
    /// Set only by `shardkv backup`, which has no other change.
    package var lastBackupMilliseconds: UInt64?
    package var firstBackupMilliseconds: UInt64?
    package var isRecoveryWindowShort = false
    package var isBackupVolumeTight = false
    package var hasContinuousBackups: Bool?
    package var backupPath: String?
    /// The Redis databases that are to refuse flushes, and those that are to allow them again.
    package var protect: [Int] = []
    package var unprotect: [Int] = []
    /// Only `shardkv settings` sets it. A new cluster has the newest format of its first server.
    package var format: Int?
    /// Set only by `shardkv redis limit`. A size of 0 removes a database's limit.
    package var databaseLimits: [Int: Int] = [:]
    /// Set only by `shardkv redis slack`, in milliseconds. 0 removes a database's slack.
    package var databaseSlacks: [Int: Int] = [:]
    package var unknownFields = UnknownFields()

    package init(
        durability: ClusterSettings.Durability? = nil,
        maxKeyBytes: Int? = nil,
        maxValueBytes: Int? = nil,
        format: Int? = nil
    ) {
        self.format = format
        self.durability = durability
        self.maxKeyBytes = maxKeyBytes
        self.maxValueBytes = maxValueBytes
    }

    /// Creates a change that sets the durability level and each limit to its value in `settings`.
    package init(to settings: ClusterSettings) {
        let limits = settings.limits
        self.init(durability: settings.durability, maxKeyBytes: limits.maxKeyBytes, maxValueBytes: limits.maxValueBytes)
    }

    package var isEmpty: Bool {
        durability == nil && maxKeyBytes == nil && maxValueBytes == nil && format == nil && databaseLimits.isEmpty
            && hasContinuousBackups == nil && protect.isEmpty && unprotect.isEmpty && databaseSlacks.isEmpty
    }

    /// Explains why a cluster cannot have the level that this change names, or returns nil if it can.
    package func objection(toLevelWithDisks hasDisks: Bool) -> String? {
        guard let durability, durability != (hasDisks ? .durable : .memory) else { return nil }
        let kind = hasDisks ? "with --data-dir is always durable" : "without --data-dir keeps its records in memory"
        return "a cluster \(kind), so omit --durability \(durability). \(ClusterSettings.howToChangeKind)"
    }

    /// Returns only the limits of this change that differ from `settings`.
    package func differing(from settings: ClusterSettings) -> SettingsChange {
        SettingsChange(
            maxKeyBytes: maxKeyBytes == settings.limits.maxKeyBytes ? nil : maxKeyBytes,
            maxValueBytes: maxValueBytes == settings.limits.maxValueBytes ? nil : maxValueBytes
        )
    }

    /// The change as command-line options, such as `--max-key-bytes 1KiB --max-value-bytes 4MiB`.
    package var options: String {
        let options = [
            durability.map { "--durability \($0)" },
            maxKeyBytes.map { "--max-key-bytes \(Self.text(bytes: $0))" },
            maxValueBytes.map { "--max-value-bytes \(Self.text(bytes: $0))" },
        ]
        return options.compactMap(\.self).joined(separator: " ")
    }

    /// Formats a size without rounding, in the syntax of command-line options, such as `4MiB` or `1000`.
    package static func text(bytes: Int) -> String {
        if bytes % (1 << 20) == 0 { return "\(bytes >> 20)MiB" }
        return bytes % (1 << 10) == 0 ? "\(bytes >> 10)KiB" : "\(bytes)"
    }

    /// The same for a duration, such as `60s` or `1500ms`.
    package static func text(milliseconds: some BinaryInteger) -> String {
        milliseconds.isMultiple(of: 1000) ? "\(milliseconds / 1000)s" : "\(milliseconds)ms"
    }
}

// MARK: As values of the registry

extension ClusterSettings: RegistryValue {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        durability = try fields.take("durability")
        limits = try Limits(maxKeyBytes: fields.take("maxKeyBytes"), maxValueBytes: fields.take("maxValueBytes"))
        storedLimits = try Limits(
            maxKeyBytes: fields.take("storedKeyBytes"),
            maxValueBytes: fields.take("storedValueBytes")
        )
        format = try fields.takeIfPresent("dataFormat") ?? Self.firstFormat
        nodes = try fields.take("nodes")
        lastBackupMilliseconds = try fields.takeIfPresent("lastBackupMilliseconds")
        firstBackupMilliseconds = try fields.takeIfPresent("firstBackupMilliseconds")
        isRecoveryWindowShort = try fields.takeIfPresent("recoveryWindowShort") ?? false
        isBackupVolumeTight = try fields.takeIfPresent("backupVolumeTight") ?? false
        databaseLimits = try fields.takeIfPresent("databaseLimits") ?? [:]
        databaseSlacks = try fields.takeIfPresent("databaseSlacks") ?? [:]
        hasContinuousBackups = try fields.takeIfPresent("continuousBackups") ?? false
        protectedDatabases = try fields.takeIfPresent("protectedDatabases") ?? []
        shardedDatabases = try fields.takeIfPresent("shardedDatabases") ?? []
        backupPath = try fields.takeIfPresent("backupPath")
        if let fault { throw RegistryValueError(fault) }
        guard max(storedLimits.maxKeyBytes, storedLimits.maxValueBytes) <= Limits.largestPayloadBytes else {
            throw RegistryValueError("a stored size exceeds the largest request")
        }
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("durability", durability)
        fields.put("maxKeyBytes", limits.maxKeyBytes)
        fields.put("maxValueBytes", limits.maxValueBytes)
        fields.put("storedKeyBytes", storedLimits.maxKeyBytes)
        fields.put("storedValueBytes", storedLimits.maxValueBytes)
        fields.put("dataFormat", format)
        fields.put("nodes", nodes)
        fields.put("lastBackupMilliseconds", lastBackupMilliseconds)
        fields.put("databaseLimits", databaseLimits.isEmpty ? nil : databaseLimits)
        fields.put("databaseSlacks", databaseSlacks.isEmpty ? nil : databaseSlacks)
        fields.put("continuousBackups", hasContinuousBackups ? true : nil)
        fields.put("protectedDatabases", protectedDatabases.isEmpty ? nil : protectedDatabases)
        fields.put("shardedDatabases", shardedDatabases.isEmpty ? nil : shardedDatabases)
        fields.put("backupPath", backupPath)
        fields.put("firstBackupMilliseconds", firstBackupMilliseconds)
        fields.put("recoveryWindowShort", isRecoveryWindowShort ? true : nil)
        fields.put("backupVolumeTight", isBackupVolumeTight ? true : nil)
    }
}

extension NodeCapacity: RegistryObject {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        node = try fields.take("node")
        hasDisk = try fields.take("disk")
        requestBytes = try fields.take("requestBytes")
        let oldest: Int = try fields.takeIfPresent("oldestFormat") ?? ClusterSettings.firstFormat
        let newest: Int = try fields.takeIfPresent("newestFormat") ?? oldest
        guard oldest <= newest else { throw RegistryValueError("\"oldestFormat\" is above \"newestFormat\"") }
        formats = oldest...newest
        enforcesLayouts = try fields.takeIfPresent("enforcesLayouts") ?? false
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("node", node)
        fields.put("disk", hasDisk)
        fields.put("requestBytes", requestBytes)
        fields.put("enforcesLayouts", enforcesLayouts ? true : nil)
        // Release 0.5.0 reads these too. Without them, it assumes format 5, and refuses changes of the settings.
        fields.put("oldestFormat", formats.lowerBound)
        fields.put("newestFormat", formats.upperBound)
    }
}

extension SettingsChange: RegistryValue {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        durability = try fields.takeIfPresent("durability")
        maxKeyBytes = try fields.takeIfPresent("maxKeyBytes")
        maxValueBytes = try fields.takeIfPresent("maxValueBytes")
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("durability", durability)
        fields.put("maxKeyBytes", maxKeyBytes)
        fields.put("maxValueBytes", maxValueBytes)
    }
}
