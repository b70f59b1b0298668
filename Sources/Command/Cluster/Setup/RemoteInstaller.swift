import Glibc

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
        switch Self.exitCode(of: "tar -chf - -C \(folder.quotedForShell) . | \(login)") {
        case 0: return false
        case 10: return true
        case 127: throw CommandFailure("\(host.label) lacks the package shardkv, or a program that is named above")
        case 255: throw CommandFailure("cannot log in to \(host.label): check the host, and --ssh")
        default: throw CommandFailure("shardkv-install fails on \(host.label): see its message above")
        }
    }

    /// Runs a shell script and returns its exit code, or nil if the shell did not start or was killed by a signal.
    private static func exitCode(of script: String) -> Int32? {
        let words: [UnsafeMutablePointer<CChar>?] = [strdup("sh"), strdup("-c"), strdup(script), nil]
        defer { for word in words { free(word) } }
        // Clear the signal mask that Swift's worker threads pass on, so that Ctrl-C can interrupt ssh.
        var (attributes, unblocked) = (posix_spawnattr_t(), sigset_t())
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setsigmask(&attributes, &unblocked)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
        var (child, status) = (pid_t(0), Int32(-1))
        guard posix_spawn(&child, "/bin/sh", nil, &attributes, words, environ) == 0 else { return nil }
        while waitpid(child, &status, 0) < 0, errno == EINTR {}
        return status & 0x7f == 0 ? status >> 8 : nil
    }
}

extension String {
    /// The string, quoted as a single word for a POSIX shell.
    var quotedForShell: String { "'" + map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'" }
}
