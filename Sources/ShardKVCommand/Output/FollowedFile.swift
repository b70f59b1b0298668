import Glibc

/// A file that servers follow, and that a command changes: the shard map, the tokens.
enum FollowedFile {
    /// Replaces it in one step, so that nobody reads half of it. It keeps its owner, group and mode, because the
    /// servers may run as another user. A symbolic link stays one.
    /// - Parameter mode: of a file that is not there yet.
    static func replace(_ path: String, with text: String, mode: mode_t) throws(CommandFailure) {
        var target = path
        if let resolved = realpath(path, nil) {
            target = String(cString: resolved)
            free(resolved)
        } else if errno != ENOENT {
            throw failure(path)
        }
        let next = "\(target).\(getpid()).next"
        let file = open(next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard file >= 0 else { throw failure(next) }
        defer {
            close(file)
            unlink(next)
        }
        var old = stat()
        if stat(target, &old) == 0 {
            guard fchmod(file, old.st_mode & 0o777) == 0 else { throw failure(next) }
            guard fchown(file, old.st_uid, old.st_gid) == 0 || old.st_mode & S_IROTH != 0 else {
                throw CommandFailure(
                    "\(path) would get another owner or group, and servers could not read it: run this as root"
                )
            }
        }
        guard write(file, text, text.utf8.count) == text.utf8.count, fsync(file) == 0, rename(next, target) == 0 else {
            throw failure(target)
        }
    }

    private static func failure(_ path: String) -> CommandFailure {
        let reason = String(cString: strerror(errno))
        return CommandFailure("cannot write \(path): \(reason)")
    }
}
