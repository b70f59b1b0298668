import KVCore
import KVOperations
import KVStatus

/// Sends a host its folder over SSH, and runs `shardkv-install` there.
struct RemoteInstaller {
    enum Step: String {
        /// Checks that the folder can be installed on the host, without changing anything.
        case check = "--check"
        case install = ""
        /// Also restarts an outdated node.
        case restart = "--restart"
        /// Also restarts an outdated member of etcd.
        case restartEtcd = "--restart-etcd"
    }

    /// The exit codes of `shardkv-install` that are not failures of the host.
    enum Outcome: Int32 {
        case done = 0
        /// The node runs with an older program, options, CA or secret than is installed.
        case nodeIsOutdated = 10
        /// The member of etcd runs with an older CA, and so may the node.
        case etcdIsOutdated = 11
        /// The folder does not descend from the installed one, and nothing was changed.
        case folderIsOutdated = 12
        /// A check has passed, but the host has no history, and so cannot tell whether the folder is outdated.
        case hostIsNew = 13
    }

    /// A shell command that takes a host and a remote command, as ssh does.
    let ssh: String

    /// Copies `folder` to the host, and runs one step there.
    func run(_ step: Step, on host: Inventory.Host, folder: String) throws(CommandFailure) -> Outcome {
        let remote = """
            folder=$(mktemp -d) && trap 'rm -rf "$folder"' EXIT && tar -xmof - -C "$folder" && \
            $([ "$(id -u)" = 0 ] || echo sudo -n) /usr/sbin/shardkv-install \(step.rawValue) "$folder"
            """
        let login = "\(ssh) \(host.address) \("sh -c \(remote.quotedForShell)".quotedForShell)"
        let code = Shell.exitCode(of: "tar -chf - -C \(folder.quotedForShell) . | \(login)")
        if let outcome = code.flatMap(Outcome.init) { return outcome }
        switch code {
        case 127:
            throw CommandFailure(
                "a command was not found on \(host.label): install the ShardKV package there, or the program named "
                    + "above"
            )
        case 255: throw CommandFailure("cannot log in to \(host.label): check the host, and --ssh")
        default: throw CommandFailure("shardkv-install failed on \(host.label): see its message above")
        }
    }
}
