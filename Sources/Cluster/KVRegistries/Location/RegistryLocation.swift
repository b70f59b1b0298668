internal import Glibc
package import KVRegistry

/// Finds the registry of a cluster on one machine by the shard map file that its servers were given.
///
/// The registry of /srv/kv/map.json is the directory srv/kv/map.json below `root`.
/// 1. A path that already has a registry keeps it, even if the file is replaced. If the path is a symbolic link, its
///    target gets the same registry.
/// 2. Each node may have its own map file. So a new path joins a running cluster whose map file is in the same folder
///    and names the same nodes, unless that cluster already has a running process with this node's name. The new path's
///    directory becomes a symbolic link to that cluster's registry.
/// 3. Any other path gets a new registry.
package struct RegistryLocation: Sendable {
    package let root: String

    /// - Parameter root: `${XDG_STATE_HOME:-~/.local/state}/shardkv` if nil.
    package init(root: String? = nil) throws(RegistryError) {
        if let root {
            self.root = root
        } else if let state = Self.variable("XDG_STATE_HOME"), state.hasPrefix("/") {
            self.root = "\(state)/shardkv"
        } else if let home = Self.variable("HOME") ?? getpwuid(getuid()).map({ String(cString: $0.pointee.pw_dir) }) {
            self.root = "\(home)/.local/state/shardkv"
        } else {
            throw RegistryError(
                .unusable,
                "there is no home directory for the registry; name a directory: --registry DIR"
            )
        }
    }

    /// Opens the registry, and takes this node's lock in it, so that the next server to start finds a running cluster.
    ///
    /// - Parameters:
    ///   - map: the path of the shard map file.
    ///   - nodes: given the path of a map file, returns its node names and any other strings that identify its cluster,
    ///     or nil if the file cannot be read.
    /// - Returns: the registry. The caller must still call its `begin`, which fails if this node is already running.
    package func open(
        map: String,
        node: String,
        process: UInt64,
        nodes: (String) -> Set<String>?
    ) throws(RegistryError) -> DirectoryRegistry {
        let paths = try Self.paths(of: map)
        try RegistryFolders.makeFolder(root)
        let lock = try lock()
        defer { close(lock) }
        var path = paths.first(where: exists)
        if path == nil {
            removeUnused()
            path = livingCluster(beside: paths[0], node: node, nodes: nodes)
        }
        let registry = try DirectoryRegistry(path: root + (path ?? paths[0]))
        for path in paths where !exists(path) {
            try RegistryFolders.makeFolder(root + Self.folder(of: path))
            // Remove a dangling symbolic link, if there is one.
            unlink(root + path)
            guard symlink(registry.location, root + path) == 0 else { throw Folder.failure("make \(root + path)") }
        }
        _ = try registry.takeName(of: node, for: process)
        return registry
    }

    /// Returns the directory of the registry that servers have used for this map file, or nil. It creates nothing.
    package func directory(ofMap map: String) -> String? {
        (try? Self.paths(of: map))?.first(where: exists).map { root + $0 }
    }

    /// Finds a running cluster that a new map file should join, the second case in this type's description.
    private func livingCluster(beside path: String, node: String, nodes: (String) -> Set<String>?) -> String? {
        guard let wanted = nodes(path), let names = try? Folder(path: root + Self.folder(of: path)).names() else {
            return nil
        }
        return names.sorted().map { "\(Self.folder(of: path))/\($0)" }.first { other in
            guard let folder = try? Folder(path: "\(root)\(other)/nodes"), nodes(other) == wanted else { return false }
            let locks = NodeLocks(folder: folder)
            return locks.hasLivingProcess() && locks.holder(of: node) == nil
        }
    }

    func exists(_ path: String) -> Bool { access(root + path, F_OK) == 0 }

    /// Takes a file lock, so that only one server at a time chooses a registry.
    private func lock() throws(RegistryError) -> Int32 {
        let path = "\(root)/.lock"
        let file = Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw Folder.failure("open \(path)") }
        for _ in 0..<500 {
            if flock(file, LOCK_EX | LOCK_NB) == 0 { return file }
            usleep(20_000)
        }
        close(file)
        throw RegistryError(
            .unavailable,
            "another server has been starting for 10 s and holds \(path); end it if it hangs (`fuser \(path)` shows it)"
        )
    }
}

extension RegistryLocation {
    /// Returns the map file's absolute path, both as it was given and with symbolic links resolved.
    private static func paths(of map: String) throws(RegistryError) -> [String] {
        guard let real = resolved(map) else {
            throw RegistryError(.unusable, "cannot find the shard map file \(map): \(String(cString: strerror(errno)))")
        }
        let steps = map.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
        let isPlain = map.hasPrefix("/") && !steps.contains { ["", ".", ".."].contains($0) }
        return isPlain && map != real ? [map, real] : [real]
    }

    /// The folder of a path. It is empty for files in the root folder.
    static func folder(of path: String) -> String { String(path[..<path.lastIndex(of: "/")!]) }

    /// Resolves symbolic links. Returns nil if the path does not exist.
    static func resolved(_ path: String) -> String? {
        guard let real = realpath(path, nil) else { return nil }
        defer { free(real) }
        return String(cString: real)
    }

    private static func variable(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }
}
