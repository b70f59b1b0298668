internal import Glibc

extension RegistryLocation {
    /// How long after its last write an orphaned registry is kept.
    private static let secondsUntilRemoval = 24 * 60 * 60

    /// Removes dangling symbolic links and orphaned registries. A registry is orphaned if the folder of its map file is
    /// gone, and no process is using it.
    package func removeUnused(now: Int = time(nil)) {
        removeUnused(in: "", now: now)
    }

    private func removeUnused(in path: String, now: Int) {
        for name in (try? Folder(path: root + path).names()) ?? [] {
            let path = "\(path)/\(name)"
            var status = stat()
            guard lstat(root + path, &status) == 0 else { continue }
            if status.st_mode & S_IFMT == S_IFLNK {
                if !exists(path) { unlink(root + path) }
            } else if !exists("\(path)/\(RegistryFolders.head)") {
                removeUnused(in: path, now: now)
                // This fails harmlessly if the directory is not empty.
                rmdir(root + path)
            } else if access("\(Self.folder(of: path))/", F_OK) != 0, now - lastWrite(path) > Self.secondsUntilRemoval {
                removeRegistry(root + path)
            }
        }
    }

    /// The time of the registry's last write, in seconds since 1970.
    private func lastWrite(_ path: String) -> Int {
        var status = stat()
        return stat("\(root)\(path)/\(RegistryFolders.head)", &status) == 0 ? status.st_mtim.tv_sec : .max
    }

    private func removeRegistry(_ directory: String) {
        guard let nodes = try? Folder(path: "\(directory)/nodes"), !NodeLocks(folder: nodes).hasLivingProcess() else {
            return
        }
        for name in RegistryFolders.all {
            guard let folder = try? Folder(path: "\(directory)/\(name)"), let files = try? folder.names() else {
                return
            }
            for file in files { folder.remove(file) }
            rmdir(folder.path)
        }
        rmdir(directory)
    }
}
