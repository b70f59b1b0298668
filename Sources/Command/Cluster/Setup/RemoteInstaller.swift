/// Sends a host its folder over SSH, and runs `shardkv-install` there.
struct RemoteInstaller {
    enum Step: String {
        /// Checks that the folder can be installed on the host, without changing anything.
        case check = "--check"
        case install = ""
        /// Also restarts a node that runs with older options.
        case restart = "--restart"
    }

    /// A shell command that takes a host and a remote command, as ssh does.
    let ssh: String

    /// Copies `folder` to the host, and runs one step there.
    /// - Returns: whether the host's node needs a restart, because it runs with older options than those installed.
    @discardableResult
    func run(_ step: Step, on host: Inventory.Host, folder: String) throws(CommandFailure) -> Bool {
        let remote = """
            folder=$(mktemp -d) && trap 'rm -rf "$folder"' EXIT && tar -xmof - -C "$folder" && \
            $([ "$(id -u)" = 0 ] || echo sudo -n) /usr/sbin/shardkv-install \(step.rawValue) "$folder"
            """
        let login = "\(ssh) \(host.address) \("sh -c \(remote.quotedForShell)".quotedForShell)"
        switch Shell.exitCode(of: "tar -chf - -C \(folder.quotedForShell) . | \(login)") {
        case 0: return false
        case 10: return true
        case 127: throw CommandFailure("\(host.label) lacks the package shardkv, or a program that is named above")
        case 255: throw CommandFailure("cannot log in to \(host.label): check the host, and --ssh")
        default: throw CommandFailure("shardkv-install fails on \(host.label): see its message above")
        }
    }
}

extension String {
    /// The string, quoted as a single word for a POSIX shell.
    var quotedForShell: String { "'" + map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'" }
}
