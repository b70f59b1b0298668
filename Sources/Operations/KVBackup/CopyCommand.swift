import Glibc
import KVCore
import KVOperations
import KVStatus

/// The shell command of `--copy`, which gets the variables `BACKUP` and `BACKUP_NAME`.
struct CopyCommand: Sendable {
    let text: String

    /// Copies a file or a directory.
    /// - Parameter timeoutSeconds: ends a command that hangs, if the host has the program `timeout`.
    /// - Returns: what has happened to the command, or nil if it has succeeded.
    func run(on path: String, timeoutSeconds: Int? = nil) -> String? {
        // The absolute path stays valid if the command changes its directory.
        let resolved = realpath(path, nil)
        defer { free(resolved) }
        let absolute = resolved.map { String(cString: $0) } ?? path
        // Standard output is kept for the result, which may be JSON. Any step that fails is a failure of the copy, as
        // in `tar … | ssh …`. Debian's sh cannot notice that in a pipeline.
        let limit = timeoutSeconds.map {
            #"if command -v timeout >/dev/null; then set -- timeout -k 10 \#($0) "$@"; fi"#
        }
        let script = """
            export BACKUP=\(absolute.quotedForShell); export BACKUP_NAME="${BACKUP##*/}"; exec >&2
            set -- -e -c \(text.quotedForShell)
            if command -v bash >/dev/null; then set -- bash -o pipefail "$@"; else set -- /bin/sh "$@"; fi
            \(limit ?? "")
            exec "$@"
            """
        let code = Shell.exitCode(of: script)
        return code == 0 ? nil : code.map { "exited with code \($0)" } ?? "was killed, or there is no /bin/sh"
    }
}
