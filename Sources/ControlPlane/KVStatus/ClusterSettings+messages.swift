import KVCore
package import KVMetadata
import KVShardMap
import KVWire

extension DurabilityLevel {
    fileprivate init(setting: ClusterSettings.Durability?) {
        switch setting {
        case nil: self = .sameLevel
        case .memory: self = .memory
        case .logged: self = .logged
        case .durable: self = .durable
        }
    }

    /// The corresponding cluster setting, or nil if the level is unspecified.
    package var setting: ClusterSettings.Durability? {
        ClusterSettings.Durability.allCases.first { DurabilityLevel(setting: $0) == self }
    }
}

extension DatabaseLimit {
    fileprivate static func list(_ limits: [Int: Int]) -> [DatabaseLimit] {
        limits.sorted { $0.key < $1.key }.map { DatabaseLimit(database: $0.key, bytes: $0.value) }
    }
}

extension DatabaseSlack {
    fileprivate static func list(_ slacks: [Int: Int]) -> [DatabaseSlack] {
        slacks.sorted { $0.key < $1.key }.map { DatabaseSlack(database: $0.key, slackMilliseconds: $0.value) }
    }
}

extension SettingsReport {
    package init(_ settings: ClusterSettings, revision: UInt64) {
        self.init(
            durability: DurabilityLevel(setting: settings.durability),
            maxKeyBytes: settings.limits.maxKeyBytes,
            maxValueBytes: settings.limits.maxValueBytes,
            revision: revision,
            lastBackupMilliseconds: settings.lastBackupMilliseconds ?? 0,
            format: settings.format,
            databaseLimits: DatabaseLimit.list(settings.databaseLimits),
            protectedDatabases: settings.protectedDatabases,
            continuousBackups: settings.hasContinuousBackups,
            firstBackupMilliseconds: settings.firstBackupMilliseconds ?? 0,
            recoveryWindowShort: settings.isRecoveryWindowShort,
            shardedDatabases: settings.shardedDatabases,
            nodesIgnoringLayouts: settings.nodes.filter { !$0.enforcesLayouts }.map(\.node),
            backupVolumeTight: settings.isBackupVolumeTight,
            databaseSlacks: DatabaseSlack.list(settings.databaseSlacks)
        )
    }

    package func limit(ofDatabase database: Int) -> Int? { databaseLimits.first { $0.database == database }?.bytes }

    package func slackMilliseconds(ofDatabase database: Int) -> Int? {
        databaseSlacks.first { $0.database == database }?.slackMilliseconds
    }

    package var levelName: String { durability.setting?.rawValue ?? "unknown" }
}

extension ChangeSettingsRequest {
    package init(change: SettingsChange) {
        self.init(
            durability: DurabilityLevel(setting: change.durability),
            maxKeyBytes: change.maxKeyBytes ?? 0,
            maxValueBytes: change.maxValueBytes ?? 0,
            format: change.format ?? 0,
            databaseLimits: DatabaseLimit.list(change.databaseLimits),
            protect: change.protect,
            unprotect: change.unprotect,
            continuousBackupsEnded: change.hasContinuousBackups == false,
            databaseSlacks: DatabaseSlack.list(change.databaseSlacks)
        )
    }

    package var change: SettingsChange {
        var change = SettingsChange(
            durability: durability.setting,
            maxKeyBytes: maxKeyBytes == 0 ? nil : maxKeyBytes,
            maxValueBytes: maxValueBytes == 0 ? nil : maxValueBytes,
            format: format == 0 ? nil : format
        )
        change.lastBackupMilliseconds = lastBackupMilliseconds == 0 ? nil : lastBackupMilliseconds
        change.firstBackupMilliseconds = firstBackupMilliseconds == 0 ? nil : firstBackupMilliseconds
        change.isRecoveryWindowShort = recoveryWindowShort
        change.isBackupVolumeTight = backupVolumeTight
        for limit in databaseLimits { change.databaseLimits[limit.database] = limit.bytes }
        for slack in databaseSlacks { change.databaseSlacks[slack.database] = slack.slackMilliseconds }
        // The path is shown to administrators, so it must not look like an option or contain terminal escapes.
        let isPrintable = backupPath.unicodeScalars.allSatisfy { $0.properties.generalCategory != .control }
        if backupPath.hasPrefix("/"), backupPath.utf8.count <= 1024, isPrintable { change.backupPath = backupPath }
        change.protect = protect
        change.unprotect = unprotect
        if continuousBackups || continuousBackupsEnded { change.hasContinuousBackups = continuousBackups }
        return change
    }
}
