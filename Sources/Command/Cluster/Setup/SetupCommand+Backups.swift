import ArgumentParser
import KVOperations
import KVSetup

extension SetupCommand {
    struct Backups: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Configure continuous backups, their retention, and off-site copies.",
            discussion: """
                One host runs shardkv backup --follow and stores the files in \(BackupSchedule.directory). If that \
                host leaves the cluster, another host takes over. Options that you omit keep their current values.

                EXAMPLES
                  shardkv setup backups cluster --every 6h --keep 8
                  shardkv setup backups cluster --copy 'rclone copyto "$BACKUP" "offsite:kv/$BACKUP_NAME"'
                """
        )

        @OptionGroup var target: Target

        @Option(parsing: .unconditional, help: "The interval between full backups, from 5m to 24h. Initially 6h.")
        var every: Duration?

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("The number of full backups to keep. Initially 7.", valueName: "count")
        )
        var keep: Int?

        @Option(
            help: ArgumentHelp(
                """
                The off-site copy command, as in shardkv backup --copy. It runs as the shardkv user. Pass '' to remove \
                it.
                """,
                valueName: "command"
            )
        )
        var copy: String?

        @Option(help: "The host or node that takes the backups. Initially the first host.")
        var host: String?

        @Flag(help: "Stop taking backups. Existing backups are kept.")
        var off = false

        private var everyMinutes: Int? { (5...24 * 60).first { Duration.seconds(60 * $0) == every } }

        func validate() throws {
            if every != nil, everyMinutes == nil {
                throw ValidationError("--every must be whole minutes, from 5m to 24h")
            }
            if let keep, keep < 1 { throw ValidationError("--keep must be 1 or more") }
            if off, every != nil || keep != nil || copy != nil || host != nil {
                throw ValidationError("--off cannot be combined with other options")
            }
        }

        func run() throws {
            let cluster = try target.open()
            try cluster.update { inventory in inventory.backups = off ? nil : try changedSchedule(of: inventory) }
            guard let schedule = cluster.inventory.backups else {
                return try StandardStream.output.write(
                    "no backups are scheduled\n\(target.nextStep)then run: shardkv settings --backups-ended\n"
                )
            }
            let minutes = schedule.everyMinutes
            let interval = minutes % 60 != 0 ? "\(minutes)m" : "\(minutes / 60)h"
            try StandardStream.output.write(
                """
                \(schedule.host(in: cluster.inventory).label) takes an incremental backup every 10 seconds, \
                takes a full backup every \(interval), \
                and keeps \(schedule.keep) in \(BackupSchedule.directory)
                \(schedule.copy.map { "the copy command is: \($0)" } ?? "backups are not copied off site: add --copy")
                \(target.nextStep)then run shardkv status to see the latest restore point

                """
            )
        }

        private func changedSchedule(of inventory: Inventory) throws(CommandFailure) -> BackupSchedule {
            var schedule = inventory.backups ?? BackupSchedule()
            schedule.everyMinutes = everyMinutes ?? schedule.everyMinutes
            schedule.keep = keep ?? schedule.keep
            if let copy { schedule.copy = copy.isEmpty ? nil : copy }
            if let host { schedule.node = inventory.hosts[try inventory.index(of: host)].node }
            return schedule
        }
    }
}
