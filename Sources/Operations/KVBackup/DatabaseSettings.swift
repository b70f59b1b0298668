import KVCore
import KVDiskLog
import KVMetadata
import KVOperations
import KVRedisKeys
import KVReplica
import KVStatus
import KVWire

/// The layouts, memory limits, slacks and protection of the Redis databases, as a backup stores them: as a message
/// `Settings` of admin.proto without its other fields.
struct DatabaseSettings: Sendable {
    /// The name of a full backup's metadata entry, and the key of a round's first record.
    static let name = "databases"

    private let report: SettingsReport

    init(_ all: SettingsReport) {
        let databases = 0..<RedisPartition.databaseCount
        report = SettingsReport(
            revision: all.revision,
            databaseLimits: all.databaseLimits.filter { databases.contains($0.database) },
            protectedDatabases: all.protectedDatabases.filter(databases.contains),
            shardedDatabases: all.shardedDatabases.filter(databases.contains),
            databaseSlacks: all.databaseSlacks.filter { databases.contains($0.database) }
        )
    }

    init?(decoding bytes: UnsafeRawBufferPointer) {
        guard let report = try? SettingsReport(decoding: bytes) else { return nil }
        self.init(report)
    }

    /// Reads the notes of a full backup, or of a node's data directory. Backups of release 0.5.0 have none.
    init?(notes: [String: [UInt8]]) {
        if let own = notes[Self.name]?.withUnsafeBytes(Self.init(decoding:)) {
            self = own
            return
        }
        guard let entry = NodeLogMetadata.registryEntry(ClusterSettings.key, in: notes),
            let settings = try? ClusterSettings(json: entry.value)
        else { return nil }
        self.init(SettingsReport(settings, revision: entry.revision))
    }

    var bytes: [UInt8] { report.encoded() }
    var revision: UInt64 { report.revision }
    var sharded: [Int] { report.shardedDatabases }

    /// Finds the settings that the cluster's selected databases lack. It changes nothing.
    /// - Returns: the request for the empty databases, and the commands for the others.
    func missing(in session: any TransferSession, _ selection: KeySelection, _ transfer: Transfer) async throws
        -> (change: ChangeSettingsRequest, commands: [String])
    {
        var change = ChangeSettingsRequest()
        var others = ChangeSettingsRequest()
        let configured = report.databaseLimits.map(\.database) + report.databaseSlacks.map(\.database)
        let numbers = Set(report.protectedDatabases + configured)
            .filter { selection.includes(record: DatabaseLayout.key(of: $0)) }
        guard !numbers.isEmpty, let present = try await session.statusOfAllShards(transfer).settings else {
            return (change, [])
        }
        for number in numbers.sorted() {
            let protect = report.protectedDatabases.filter { $0 == number && !present.protectedDatabases.contains($0) }
            let limit = report.databaseLimits.filter {
                $0.database == number && present.limit(ofDatabase: number) == nil
            }
            let slack = report.databaseSlacks.filter {
                $0.database == number && present.slackMilliseconds(ofDatabase: number) == nil
            }
            if protect.isEmpty, limit.isEmpty, slack.isEmpty { continue }
            if try await transfer.retry({ try await RedisDatabase(number, in: session).isEmpty() }) {
                change.protect += protect
                change.databaseLimits += limit
                change.databaseSlacks += slack
            } else {
                others.protect += protect
                others.databaseLimits += limit
                others.databaseSlacks += slack
            }
        }
        return (change, others.databaseCommands)
    }
}

extension IncrementalBackupFolder {
    /// The settings that a round has recorded, if any.
    func databaseSettings(at time: UInt64) -> DatabaseSettings? {
        var settings: DatabaseSettings?
        try? open(time).read { record in
            if record.version == ShardReader.beginning { settings = DatabaseSettings(decoding: record.value) }
        }
        return settings
    }
}

extension ChangeSettingsRequest {
    /// The commands that make the same changes to databases.
    var databaseCommands: [String] {
        protect.map { "shardkv redis protect \($0)" }
            + databaseLimits.map { "shardkv redis limit \($0.database) \(SettingsChange.text(bytes: $0.bytes))" }
            + databaseSlacks.map {
                "shardkv redis slack \($0.database) \(SettingsChange.text(milliseconds: $0.slackMilliseconds))"
            }
    }
}
