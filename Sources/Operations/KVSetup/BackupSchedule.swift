import Glibc
import KVCluster
import KVOperations
import KVWire

/// The backups that one host of an installed cluster takes, by the units `shardkv-backup.timer` and `.service`.
package struct BackupSchedule: Codable, Equatable {
    /// The intervals that divide an hour or a day, in minutes. A calendar of systemd can express only those.
    package static let intervals = [5, 10, 15, 20, 30] + [1, 2, 3, 4, 6, 8, 12, 24].map { 60 * $0 }
    /// The `StateDirectory` of packaging/shardkv-backup.service.
    package static let directory = "/var/lib/shardkv-backups"

    /// What the token may still have in a folder that release 0.2.0 has made.
    private static let olderPermissions: Permissions = [.read, .administer]
    private static let tokenName = "scheduled-backups"
    private static let script = "backup.sh"
    private static let timer = "backup.timer"
    private static let token = "backup.token"

    package var everyMinutes = 24 * 60
    package var keep = 7
    /// The shell command that copies each backup off the site.
    package var copy: String?
    /// The node whose host takes the backups. If it is nil or has left the cluster, the first host does.
    package var node: String?

    package init() {}

    package func host(in inventory: Inventory) -> Inventory.Host {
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
            try updateToken(
                in: folder,
                listedIn: cluster.own["tokens"],
                renews: !before.contains { $0 == chosen }
            )
        }
    }

    /// Makes the token in `folder` the only valid one of the backups, and issues it if it is missing or was revoked.
    /// - Parameter folder: nil if no host takes backups.
    private static func updateToken(
        in folder: PrivateFolder?,
        listedIn path: String,
        renews: Bool
    ) throws {
        var tokens = try TokenFile(path: path)
        if tokens.replace(olderPermissions, with: .backup, for: tokenName) { try tokens.write() }
        let wasListed = tokens.revokeAll(of: tokenName)
        guard let folder else {
            if wasListed { try tokens.write() }
            return
        }
        if wasListed, folder.has(token), !renews { return }
        // Remove the old token first, so that after an interruption the next run makes another one.
        unlink(folder[token])
        let new = AccessToken.random()
        _ = try tokens.add(new.digest, for: tokenName, allow: .backup)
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
