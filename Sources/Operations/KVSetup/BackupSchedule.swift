import ArgumentParser
import Glibc
import KVCluster
import KVWire

/// The backups that one host of an installed cluster takes, by the units `shardkv-backup.timer` and `.service`.
struct BackupSchedule: Codable, Equatable {
    /// The intervals that divide an hour or a day, in minutes. A calendar of systemd can express only those.
    static let intervals = [5, 10, 15, 20, 30] + [1, 2, 3, 4, 6, 8, 12, 24].map { 60 * $0 }
    /// The `StateDirectory` of packaging/shardkv-backup.service.
    static let directory = "/var/lib/shardkv-backups"

    private static let tokenName = "scheduled-backups"
    private static let script = "backup.sh"
    private static let timer = "backup.timer"
    private static let token = "backup.token"

    var everyMinutes = 24 * 60
    var keep = 7
    /// The shell command that copies each backup off the site.
    var copy: String?
    /// The node whose host takes the backups. If it is nil or has left the cluster, the first host does.
    var node: String?

    func host(in inventory: Inventory) -> Inventory.Host {
        inventory.hosts.first { $0.node == node } ?? inventory.hosts[0]
    }

    /// Brings the files of the schedule up to date in all hosts' folders. Only the host that takes the backups has
    /// them. Its token is revoked when the backups move to another host, or end.
    /// - Parameter before: the hosts before the present change. A replaced host gets a new token too.
    static func writeFiles(of cluster: ClusterFolder, before: [Inventory.Host]) throws {
        let inventory = cluster.inventory
        let chosen = inventory.backups?.host(in: inventory)
        for host in inventory.hosts where host != chosen {
            for name in [script, timer, token] { unlink("\(cluster.path(of: host))/\(name)") }
        }
        var folder: PrivateFolder?
        if let schedule = inventory.backups, let chosen {
            folder = try PrivateFolder(cluster.path(of: chosen))
            try folder?.write(script, schedule.scriptText(url: inventory.url))
            try folder?.write(timer, schedule.timerText)
        }
        try FollowedFile.withLock(cluster.own["tokens"]) {
            try updateToken(in: folder, listedIn: cluster.own["tokens"], renews: !before.contains { $0 == chosen })
        }
    }

    /// Makes the token in `folder` the only valid one of the backups, and issues it if it is missing or was revoked.
    /// - Parameter folder: nil if no host takes backups.
    private static func updateToken(in folder: PrivateFolder?, listedIn path: String, renews: Bool) throws {
        var tokens = try TokenFile(path: path)
        let wasListed = tokens.revokeAll(of: tokenName)
        guard let folder else {
            if wasListed { try tokens.write() }
            return
        }
        if wasListed, folder.has(token), !renews { return }
        // Remove the old token first, so that after an interruption the next run makes another one.
        unlink(folder[token])
        let new = AccessToken.random()
        _ = try tokens.add(new.digest, for: tokenName, allow: [.read, .administer])
        try tokens.write()
        try folder.write(token, new.text + "\n")
    }

    private func scriptText(url: String) -> String {
        """
        # shardkv setup writes this file, and overwrites changes. shardkv-backup.service runs it.
        exec /usr/bin/shardkv backup \(Self.directory) --keep \(keep) --give-up-after 15m \\
            --url \(url.quotedForShell) --tls-ca /etc/shardkv/ca.pem --token-file /etc/shardkv/\(Self.token)\
        \(copy.map { " \\\n    --copy=\($0.quotedForShell)" } ?? "")

        """
    }

    private var timerText: String {
        let time =
            everyMinutes < 60 ? "*:0/\(everyMinutes)" : everyMinutes < 24 * 60 ? "0/\(everyMinutes / 60):00" : "00:00"
        return """
            # shardkv setup writes this file, and overwrites changes.
            [Unit]
            Description=Scheduled backups of ShardKV

            [Timer]
            OnCalendar=*-*-* \(time):00 UTC
            # Take a missed backup when the host is back.
            Persistent=true

            [Install]
            WantedBy=timers.target

            """
    }
}

extension SetupCommand {
    struct Backups: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Schedule backups, with retention and a command that copies each off the site.",
            discussion: """
                One host runs shardkv backup --keep, and keeps the backups in \(BackupSchedule.directory). If that \
                host leaves the cluster, another one takes over. An option that you leave out keeps its value.

                EXAMPLES
                  shardkv setup backups cluster --every 6h --keep 8
                  shardkv setup backups cluster --copy 'rclone copy "$BACKUP" "offsite:kv/$BACKUP_NAME"'
                """
        )

        @OptionGroup var target: Target

        @Option(parsing: .unconditional, help: "How often, counted from midnight UTC: 5m to 24h. (at first: 24h)")
        var every: Duration?

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("How many backups the host keeps. (at first: 7)", valueName: "count")
        )
        var keep: Int?

        @Option(
            help: ArgumentHelp(
                "As --copy of shardkv backup. It runs as the user shardkv; '' removes it.",
                valueName: "command"
            )
        )
        var copy: String?

        @Option(help: "The host that takes the backups, or the name of its node. (at first: the first host)")
        var host: String?

        @Flag(help: "Take no more backups. Those that exist stay.")
        var off = false

        private var everyMinutes: Int? { BackupSchedule.intervals.first { Duration.seconds(60 * $0) == every } }

        func validate() throws {
            if every != nil, everyMinutes == nil {
                throw ValidationError("--every must be 5m, 10m, 15m, 20m, 30m, 1h, 2h, 3h, 4h, 6h, 8h, 12h or 24h")
            }
            if let keep, keep < 1 { throw ValidationError("--keep must be 1 or more") }
            if off, every != nil || keep != nil || copy != nil || host != nil {
                throw ValidationError("--off takes no other option")
            }
        }

        func run() throws {
            let cluster = try target.open()
            try cluster.update { inventory in inventory.backups = off ? nil : try changedSchedule(of: inventory) }
            guard let schedule = cluster.inventory.backups else {
                return try StandardStream.output.write("no backups are scheduled\n\(target.nextStep)")
            }
            let minutes = schedule.everyMinutes
            let interval = minutes < 60 ? "\(minutes)m" : "\(minutes / 60)h"
            try StandardStream.output.write(
                """
                \(schedule.host(in: cluster.inventory).label) takes a backup every \(interval), \
                and keeps \(schedule.keep) in \(BackupSchedule.directory)
                \(schedule.copy.map { "each is copied by: \($0)" } ?? "none is copied off the site: add --copy")
                \(target.nextStep)then try it on that host: systemctl start shardkv-backup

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
