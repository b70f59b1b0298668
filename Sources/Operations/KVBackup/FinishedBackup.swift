import Glibc
import KVAdmin
package import KVMetadata
package import KVOperations

/// A backup that is complete on the local disk.
package struct FinishedBackup: Sendable {
    /// Why a backup may lack acknowledged writes.
    package enum Doubt: Sendable {
        /// Replicas that cannot commit were allowed to answer.
        case staleReads
        /// The cluster reports a loss that no operator has acknowledged.
        case reportedLoss
    }

    package internal(set) var path: String
    package let label: BackupLabel
    package let recordCount: Int
    /// Nil for a good backup.
    package let doubt: Doubt?
    /// The recovery window of the series, with its start in milliseconds since 1970. It is nil for a single backup.
    var window: (start: UInt64?, isShort: Bool, isTight: Bool)?

    /// Runs a shell command with the variables `BACKUP` and `BACKUP_NAME`. Throws if any step of it fails.
    package func copyOffSite(by command: String) throws(CommandFailure) {
        let marker = window.map { _ in UncopiedMarker(of: path) }
        marker?.create()
        guard let outcome = CopyCommand(text: command).run(on: path) else {
            marker?.remove()
            return
        }
        throw CommandFailure("the backup in \(path) is complete, but was not copied: the --copy command \(outcome)")
    }

    /// The request that records a good backup in the cluster, or nil for a doubtful one.
    package var recording: ChangeSettingsRequest? {
        guard doubt == nil else { return nil }
        var request = ChangeSettingsRequest(lastBackupMilliseconds: label.takenAt.milliseconds)
        request.firstBackupMilliseconds = window?.start ?? 0
        request.recoveryWindowShort = window?.isShort ?? false
        request.backupVolumeTight = window?.isTight ?? false
        return request
    }

    /// Tells the cluster about a good backup, so that its status shows the backup's age.
    package func recordIfGood(through connector: ClusterConnector) async throws(CommandFailure) {
        guard var request = recording else { return }
        request.backupPath = path.absolutePath
        var connector = connector
        connector.timeouts.chosen = connector.timeouts.plain
        _ = try await connector.withAdmin(note: { _ in }) { try await $0.call(request) }
    }
}

extension String {
    /// This path, resolved against the working directory if it is relative.
    var absolutePath: String {
        guard !hasPrefix("/"), let resolved = realpath(self, nil) else { return self }
        defer { free(resolved) }
        return String(cString: resolved)
    }
}
