package import CLinux
import Glibc

/// Safely updates a file that running servers watch, such as the shard map or the tokens file.
package enum FollowedFile {
    /// Replaces the file atomically. It keeps its owner, group, mode and ACL, because the servers may run as another
    /// user. For a symbolic link, the target is replaced.
    /// - Parameter mode: the permissions to use if the file does not exist yet.
    package static func replace(_ path: String, with text: String, mode: mode_t) throws(CommandFailure) {
        let target = try resolve(path)
        let next = "\(target).\(getpid()).next"
        let file = open(next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard file >= 0 else { throw failure(next) }
        defer {
            close(file)
            unlink(next)
        }
        try copyAccess(of: target, to: file)
        guard write(file, text, text.utf8.count) == text.utf8.count, fsync(file) == 0, rename(next, target) == 0 else {
            throw failure(target)
        }
        let folder = try openFolder(of: target)
        defer { close(folder) }
        fsync(folder)
    }

    /// Runs `body` under a lock that excludes other commands that change the same file.
    package static func withLock(_ path: String, _ body: () throws -> Void) throws {
        // Lock the folder. Each change replaces the file, which would discard a lock on the file itself.
        let folder = try openFolder(of: resolve(path))
        defer { close(folder) }
        for _ in 0..<1000 {
            if flock(folder, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK { return try body() }
            usleep(10_000)
        }
        throw CommandFailure("the folder of \(path) is locked: keep the file outside of data directories")
    }

    private static func resolve(_ path: String) throws(CommandFailure) -> String {
        if let resolved = realpath(path, nil) {
            defer { free(resolved) }
            return String(cString: resolved)
        }
        guard errno == ENOENT else { throw failure(path) }
        // Another command may have created the file meanwhile.
        var link = stat()
        guard lstat(path, &link) == 0, link.st_mode & S_IFMT == S_IFLNK else { return path }
        throw CommandFailure("\(path) is a dangling symbolic link: create its target first")
    }

    private static func openFolder(of path: String) throws(CommandFailure) -> Int32 {
        let name = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        let folder = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard folder >= 0 else { throw failure(path) }
        return folder
    }

    private static func copyAccess(of path: String, to file: Int32) throws(CommandFailure) {
        var old = stat()
        guard stat(path, &old) == 0 else { return }
        let name = "system.posix_acl_access"
        var list = [UInt8](repeating: 0, count: 64 << 10)
        let count = getxattr(path, name, &list, list.count)
        guard fchmod(file, old.st_mode & 0o777) == 0, count <= 0 || fsetxattr(file, name, list, count, 0) == 0 else {
            throw failure(path)
        }
        let keepsReaders = old.st_mode & S_IROTH != 0 || old.st_uid == geteuid() && old.st_mode & S_IRWXG == 0
        guard fchown(file, old.st_uid, old.st_gid) == 0 || keepsReaders else {
            throw CommandFailure(
                "\(path) would get another owner or group, so some users could no longer read it: run this as root"
            )
        }
    }

    private static func failure(_ path: String) -> CommandFailure {
        let reason = String(cString: strerror(errno))
        return CommandFailure("cannot write \(path): \(reason)")
    }
}
