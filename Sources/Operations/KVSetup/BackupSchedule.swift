import Glibc
import KVCore
import KVMetadata
import KVOperations
import KVStatus
import KVWire

/// The backups that one host of an installed cluster takes, by the unit `shardkv-backup.service`.
package struct BackupSchedule: Codable, Equatable {
    private enum CodingKeys: String, CodingKey {
        case everyMinutes, keep, copy, node, isContinuous
    }

    /// The `StateDirectory` of packaging/shardkv-backup.service.
    package static let directory = "/var/lib/shardkv-backups"

    private static let tokenName = "scheduled-backups"
    private static let script = "backup.sh"
    private static let token = "backup.token"

    /// The interval of the full backups.
    package var everyMinutes = 6 * 60
    package var keep = 7
    /// The shell command that copies each backup off the site.
    package var copy: String?
    /// The node whose host takes the backups. If it is nil or has left the cluster, the first host does.
    package var node: String?
    /// Release 0.5.0 reads this marker. Without it, that release refuses `setup install`, and so the rollback.
    private let isContinuous = true

    package init() {}

    package func host(in inventory: Inventory) -> Inventory.Host {
        inventory.hosts.first { $0.node == node } ?? inventory.hosts[0]
    }

    /// Tells the operator what to do if a change of hosts moves the backups. Returns nil if it does not.
    package static func describeMove(from before: Inventory, to after: Inventory) -> String? {
        guard let old = before.backups?.host(in: before), let new = after.backups?.host(in: after),
            old.address != new.address
        else { return nil }
        let copy = after.backups?.copy == nil ? "" : ". Make sure that the copy command works on \(new.label)"
        return "the backups move from \(old.label) to \(new.label). The existing backups are not transferred: save "
            + "\(directory) of \(old.label)\(copy)"
    }

    /// Brings the files of the schedule up to date in all hosts' folders. Only the host that takes the backups has
    /// them. Its token is revoked when the backups move to another host, or end.
    /// - Parameter before: the hosts before the present change. A replaced host gets a new token too.
    static func writeFiles(of cluster: ClusterFolder, before: [Inventory.Host]) throws {
        let inventory = cluster.inventory
        let chosen = inventory.backups?.host(in: inventory)
        for host in inventory.hosts where host != chosen {
            for name in [script, token] { unlink("\(cluster.path(of: host))/\(name)") }
        }
        var folder: PrivateFolder?
        if let schedule = inventory.backups, let chosen {
            folder = try PrivateFolder(cluster.path(of: chosen))
            try folder?.write(script, schedule.scriptText(url: inventory.url))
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
        let listed = tokens.credentials.filter { $0.name == tokenName }.map(\.proof)
        let wasListed = tokens.revokeAll(of: tokenName)
        guard let folder else {
            if wasListed { try tokens.write() }
            return
        }
        // The name may be listed only with another token, as after a rotation by hand.
        if !renews, folder.has(token), let text = try folder.read(token).split(whereSeparator: \.isWhitespace).first,
            listed.contains(.token(TokenDigest(of: Array(text.utf8))))
        {
            return
        }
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
        exec /usr/bin/shardkv backup \(Self.directory) --follow --every \(everyMinutes)m --keep \(keep) \\
            --give-up-after 15m \\
            --url \(url.quotedForShell) --tls-ca /etc/shardkv/ca.pem --token-file /etc/shardkv/\(Self.token)\
        \(copy.map { " \\\n    --copy=\($0.quotedForShell)" } ?? "")

        """
    }
}
