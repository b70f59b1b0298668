import ArgumentParser
import KVAdmin
import KVDiskLog
import KVMetadata
import KVOperations
import KVStatus

struct SettingsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "settings",
        abstract: "Show the cluster's settings, or change its size limits and format.",
        discussion: """
            Changing a setting requires the administer permission, and takes effect without a restart. A change is \
            rejected if any node cannot support it. A lowered limit applies only to new writes. With --registry, the \
            command accesses the registry directly, so it also works while the cluster is stopped.

            The command asks for confirmation before lowering --max-value-bytes below 1KiB, or --max-key-bytes to 64 \
            bytes or less, because such a small number usually means that the unit was omitted.

            EXAMPLES
              shardkv settings
              shardkv settings --max-value-bytes 1MiB --json
              shardkv settings --upgrade-format
            """
    )

    @OptionGroup var values: SettingsOptions

    @Flag(
        help: """
            Upgrade to data format \(DataFormat.newest) if all nodes support it. You then cannot roll back to a \
            release that lacks this format.
            """
    )
    var upgradeFormat = false

    @Flag(
        help: "Record that you stopped continuous backups on purpose, so that shardkv status stops warning about them."
    )
    var backupsEnded = false

    @Flag(help: "Print one JSON object instead of the table.")
    var json = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var options: AdminOptions

    private var change: SettingsChange {
        var change = values.change
        if upgradeFormat { change.format = DataFormat.newest }
        if backupsEnded { change.hasContinuousBackups = false }
        return change
    }

    /// Describes the limits that the change lowers so far that ordinary writes would fail.
    private func implausibleLimits(_ admin: Admin) async throws -> [String] {
        var losses: [String] = []
        if let bytes = change.maxKeyBytes, bytes <= 64, try await bytes < admin.change(SettingsChange()).maxKeyBytes {
            losses.append("refuse every write of a key longer than \(bytes) bytes")
        }
        if let bytes = change.maxValueBytes, bytes < 1024,
            try await bytes < admin.change(SettingsChange()).maxValueBytes
        {
            losses.append("refuse every write of a value larger than \(bytes) bytes")
        }
        return losses
    }

    func run() async throws {
        let settings = try await options.withAdmin { admin in
            try confirmation.require(toAccept: await implausibleLimits(admin), isJSON: json)
            return try await admin.change(change)
        }
        try StandardStream.output.write(json ? settings.document.jsonText : settings.table)
    }
}

extension SettingsReport {
    /// One row per setting: the name of its option, and its value.
    var rows: [[String]] {
        [
            ["durability", levelName],
            ["max-key-bytes", SettingsChange.text(bytes: maxKeyBytes)],
            ["max-value-bytes", SettingsChange.text(bytes: maxValueBytes)],
            ["format", "\(format)"],
        ]
    }

    fileprivate var table: String {
        var table = TextTable(header: rows[0])
        for row in rows.dropFirst() { table.append(row) }
        return table.text
    }
}
