internal import Glibc
internal import KVCore
package import KVRegistry

/// Chooses the registry for servers on one machine that were given no `--registry`.
///
/// The servers of /srv/kv/map.json meet at srv/kv/map.json below `root`, the map's *slot*. It holds their registry, or
/// a symbolic link to it.
/// 1. While a server of that registry lives, all others join it.
/// 2. Otherwise the first server decides. If its data, or that of its fellow nodes, belongs to a cluster, it puts that
///    cluster's registry in the slot, wherever that was. If not, it begins a new registry.
/// 3. The registry that it displaces is deleted, unless a data directory may depend on it. Then it moves to the
///    archive, `.clusters/ID` below `root`.
///
/// Map files can share a slot. A symbolic link shares it with its target. And since each node may have its own file, a
/// new path takes the slot of a running cluster whose file is in the same folder and names the same nodes, unless that
/// cluster already has a running process with this node's name.
package struct RegistryLocation: Sendable {
    /// The name of a registry that lies beside its nodes' data directories, as scripts/run-cluster.sh arranges them.
    private static let nameBesideData = "registry"
    /// How long after its last write an orphaned registry is kept.
    private static let secondsUntilRemoval = 24 * 60 * 60

    package let root: String

    private var archive: String { "\(root)/.clusters" }

    /// - Parameter root: `${XDG_STATE_HOME:-~/.local/state}/shardkv` if nil.
    package init(root: String? = nil) throws(RegistryError) {
        if let root {
            self.root = Self.absolute(root)
        } else if let state = Self.variable("XDG_STATE_HOME"), state.hasPrefix("/") {
            self.root = Self.absolute("\(state)/shardkv")
        } else if let home = Self.variable("HOME") ?? getpwuid(getuid()).map({ String(cString: $0.pointee.pw_dir) }) {
            self.root = Self.absolute("\(home)/.local/state/shardkv")
        } else {
            throw RegistryError(
                .unusable,
                "there is no home directory for the registry; specify a directory: --registry DIR"
            )
        }
    }

    /// Opens a map's registry, and takes the node's lock in it, so that the next server finds a running cluster.
    ///
    /// - Parameters:
    ///   - map: the path of the shard map file.
    ///   - runFolder: the folder that must hold the registry, for servers that are all started together. They refuse to
    ///     join a running cluster whose registry is elsewhere.
    ///   - nodes: given the path of a map file, returns its node names, or nil if the file cannot be read.
    /// - Returns: the registry, and whether the file has changed since the cluster stopped.
    /// - Throws: if the node is running already, or its data directory does not fit the running cluster.
    package func open(
        map: String,
        for server: LocalServer,
        runFolder: String? = nil,
        nodes: (String) -> Set<String>?
    ) throws(RegistryError) -> (registry: DirectoryRegistry, isMapEdited: Bool) {
        let paths = try Self.paths(of: map)
        let names = nodes(paths[0]) ?? []
        return try exclusively { () throws(RegistryError) in
            let known = paths.map(entry).first(where: \.exists)
            if known == nil { removeUnused() }
            var slot = known ?? entry(paths[0])
            if let runFolder {
                let registry = LocalRegistry(path: "\(Self.absolute(runFolder))/\(Self.nameBesideData)")
                try prepare(registry, linkedFrom: slot, for: server, among: names)
            } else {
                slot = sharedSlot(of: known ?? runningCluster(beside: paths[0], for: server, nodes: nodes) ?? slot)
                try prepare(slot, for: server, among: names)
            }
            try requireData(of: server, toFit: slot)
            let isMapEdited = !slot.isRunning && Self.hasChanged(map, since: slot.lastWrite)
            let registry = try join(slot, as: server)
            for other in paths.map(entry) where !other.exists { try other.link(to: slot) }
            return (registry, isMapEdited)
        }
    }

    /// Begins a new registry for a cluster of one node without a data directory, and takes the node's lock in it.
    /// - Parameter name: tells such clusters of one machine apart.
    /// - Throws: if the node is running already.
    package func openSingle(named name: String, for server: LocalServer) throws(RegistryError) -> DirectoryRegistry {
        try exclusively { () throws(RegistryError) in
            let slot = LocalRegistry(path: place(ofSingle: name))
            if !slot.isRunning { try vacate(slot) }
            return try join(slot, as: server)
        }
    }

    /// The path of a map file's slot, in which only one cluster runs at a time.
    package func place(ofMap map: String) throws(RegistryError) -> String { entry(try Self.paths(of: map)[0]).path }

    /// The path of the slot of a cluster of one node.
    package func place(ofSingle name: String) -> String { entry("/single-\(name)").path }

    /// Returns the directory of the registry that servers have last used for this map file, or nil if there is none, or
    /// if its cluster has ended with its run. It creates nothing.
    package func directory(ofMap map: String) -> String? {
        guard let slot = (try? Self.paths(of: map))?.map(entry).first(where: \.exists) else { return nil }
        return slot.isRunning || slot.mayHaveData ? Self.resolved(slot.path) : nil
    }

    /// Vacates the slots of map files whose folder is gone, and removes dangling symbolic links.
    /// - Parameter now: in seconds since 1970.
    package func removeUnused(now: Int = time(nil)) {
        for slot in registries(below: root) {
            var folder = Self.folder(of: slot.path)
            if let lastWrite = slot.lastWrite {
                let isOrphan = access("\(folder.trimmingPrefix(root))/", F_OK) != 0 && isSlot(slot.path)
                guard isOrphan, now - lastWrite.tv_sec > Self.secondsUntilRemoval, !slot.isRunning else { continue }
            } else if access(slot.path, F_OK) == 0 {
                continue
            }
            try? vacate(slot)
            while folder != root, rmdir(folder) == 0 { folder = Self.folder(of: folder) }
        }
    }

    // MARK: Filling a slot

    /// Unless the slot's cluster is running, puts the registry of the server's cluster there, or empties the slot.
    private func prepare(_ slot: LocalRegistry, for server: LocalServer, among nodes: Set<String>) throws(RegistryError)
    {
        if slot.isRunning {
            let isFree = slot.locks?.holder(of: server.node) == nil
            guard isFree, server.cluster == nil, let directory = server.intactDirectory(of: server.node, in: slot)
            else { return }
            throw RegistryError(
                .unusable,
                "it has its data in \(directory): give --data-dir \(directory.quotedForShell), or rename that "
                    + "directory to start empty"
            )
        }
        let cluster = server.cluster ?? server.clusterOfNeighbors(nodes)
        if cluster == nil, server.continues(slot, with: nodes) { return }
        guard let found = cluster.flatMap({ find($0, for: server, slot) }) else { return try vacate(slot) }
        if found.isSame(as: slot) { return }
        try vacate(slot)
        if found.isRunning || !isSlot(found.path) { try redirect(slot, to: found) } else { try found.move(to: slot) }
    }

    /// Makes the slot a link to `registry`, the registry in the folder of a run. If the data in that folder belongs to
    /// a cluster whose registry is elsewhere, that one is copied in. Without data, the registry begins empty.
    private func prepare(
        _ registry: LocalRegistry,
        linkedFrom slot: LocalRegistry,
        for server: LocalServer,
        among nodes: Set<String>
    ) throws(RegistryError) {
        if slot.isRunning, slot.isSame(as: registry) { return }
        try requireStopped(slot, "another cluster is running from this shard map")
        try requireStopped(registry, "another cluster is using \(registry.path)")
        let contents = try registry.contents()
        let cluster = server.cluster ?? server.clusterOfNeighbors(nodes.union(contents.hasDisk.keys))
        if cluster == nil || cluster != contents.cluster {
            try vacate(registry)
            if let found = cluster.flatMap({ find($0, for: server, slot) }) {
                try requireStopped(found, "the cluster that owns this data is running")
                try found.copy(to: registry)
            }
        }
        _ = try RegistryFolders(path: registry.path)
        try vacate(slot)
        try redirect(slot, to: registry)
    }

    /// Links an empty slot to a registry. The maps of that registry's earlier runs no longer lead there.
    private func redirect(_ slot: LocalRegistry, to registry: LocalRegistry) throws(RegistryError) {
        if !registry.isRunning {
            for other in registries(below: root) where other.linkTarget == registry.path { other.remove() }
        }
        try slot.link(to: registry)
    }

    /// Removes a link or a stopped registry. What a data directory may need to find its registry moves to the archive.
    private func vacate(_ registry: LocalRegistry) throws(RegistryError) {
        guard registry.mayHaveData else { return registry.remove() }
        let kept = archived(registry.cluster ?? "unreadable-\(UInt64.random(in: .min ... .max))")
        if let target = registry.linkTarget, isSlot(target) || kept.exists { return registry.remove() }
        try registry.move(to: kept)
    }

    private func join(_ slot: LocalRegistry, as server: LocalServer) throws(RegistryError) -> DirectoryRegistry {
        let registry = try DirectoryRegistry(path: Self.absolute(slot.path))
        guard try registry.takeName(of: server.node, for: server.process) else {
            throw registry.alreadyRunning(server.node)
        }
        if let directory = server.dataDirectory { try slot.record(dataDirectory: directory, of: server.node) }
        return registry
    }

    /// Throws if the server has data of another cluster than the running one. An empty registry fits data whose own
    /// registry is lost, so that `shardkv registry rebuild` can fill it.
    private func requireData(of server: LocalServer, toFit slot: LocalRegistry) throws(RegistryError) {
        guard let directory = server.dataDirectory, let own = server.cluster else { return }
        let running = try slot.contents().cluster
        if running == own || running == nil && find(own, for: server, slot) == nil { return }
        try requireStopped(
            slot,
            "\(directory) has the data of another cluster than the one that is running from this shard map",
            then: ", and start this node first; or give it a new --data-dir"
        )
    }

    private func requireStopped(_ registry: LocalRegistry, _ conflict: String, then advice: String = "")
        throws(RegistryError)
    {
        guard registry.isRunning, let holders = registry.locks?.holders() else { return }
        throw RegistryError(.nodeIsRunning, "\(conflict): stop \(holders.joined(separator: ", "))\(advice)")
    }

    // MARK: Finding registries

    private func entry(_ map: String) -> LocalRegistry { LocalRegistry(path: root + map) }

    private func archived(_ cluster: String) -> LocalRegistry {
        LocalRegistry(path: "\(archive)/\(PercentText.fileName(cluster))")
    }

    /// Whether a path is a slot or in the archive, and not beside data directories, which may also be below `root`.
    private func isSlot(_ path: String) -> Bool {
        path.hasPrefix("\(root)/") && !path.hasSuffix("/\(Self.nameBesideData)")
    }

    /// Follows the links by which map files share a slot.
    private func sharedSlot(of entry: LocalRegistry) -> LocalRegistry {
        guard entry.exists, let target = entry.linkTarget, isSlot(target) else { return entry }
        return sharedSlot(of: LocalRegistry(path: target))
    }

    /// Finds the directory of a cluster's registry. The one beside the data comes first: others may be older copies.
    private func find(_ cluster: String, for server: LocalServer, _ slot: LocalRegistry) -> LocalRegistry? {
        let beside = server.dataDirectory.map { LocalRegistry(path: "\(Self.folder(of: $0))/\(Self.nameBesideData)") }
        let likely = [beside, slot].compactMap { $0 }.first { $0.cluster == cluster }
        let found =
            likely
            ?? (registries(below: root) + [archived(cluster)] + registries(below: archive)).first {
                $0.cluster == cluster
            }
        return found.map { LocalRegistry(path: Self.absolute($0.path)) }
    }

    /// Finds the running cluster whose slot a new map file should share.
    private func runningCluster(beside map: String, for server: LocalServer, nodes: (String) -> Set<String>?)
        -> LocalRegistry?
    {
        let folder = Self.folder(of: map)
        guard let wanted = nodes(map), let names = try? Folder(path: root + folder).names() else { return nil }
        return names.sorted().map { "\(folder)/\($0)" }.filter { nodes($0) == wanted }.map(entry).first {
            $0.isRunning && $0.locks?.holder(of: server.node) == nil
        }
    }

    /// Lists the registries and the symbolic links in a folder and its subfolders, except those of the archive.
    private func registries(below folder: String) -> [LocalRegistry] {
        ((try? Folder(path: folder).names(withHidden: true)) ?? []).flatMap { name -> [LocalRegistry] in
            let entry = LocalRegistry(path: "\(folder)/\(name)")
            if entry.path == archive || name.hasPrefix(LocalRegistry.temporaryPrefix) { return [] }
            return entry.exists || entry.linkTarget != nil ? [entry] : registries(below: entry.path)
        }
    }

    // MARK: One server at a time

    /// Runs `choose` under the lock. If a running server is in the way, it tries again for two seconds, because a
    /// process that was just killed may still hold its node's lock.
    private func exclusively<Result>(_ choose: () throws(RegistryError) -> Result) throws(RegistryError) -> Result {
        try RegistryFolders.makeFolder(root)
        let deadline = ContinuousClock.now + .seconds(2)
        while true {
            do throws(RegistryError) {
                let file = try lock()
                defer { close(file) }
                return try choose()
            } catch {
                guard error.reason == .nodeIsRunning, ContinuousClock.now < deadline else { throw error }
            }
            usleep(50_000)
        }
    }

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
            "another server has been starting for 10 s and holds \(path); stop it if it hangs "
                + "(`fuser \(path.quotedForShell)` shows it)"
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

    /// Whether a file was written or replaced after a time. It is false without a time.
    private static func hasChanged(_ path: String, since time: timespec?) -> Bool {
        var status = stat()
        guard let time, stat(path, &status) == 0 else { return false }
        return (status.st_ctim.tv_sec, status.st_ctim.tv_nsec) >= (time.tv_sec, time.tv_nsec)
    }

    /// Returns an absolute path. Symbolic links are resolved in the part of it that exists.
    static func absolute(_ path: String) -> String {
        var result = path.hasPrefix("/") ? "" : resolved(".") ?? "."
        for step in path.split(separator: "/") { result = resolved("\(result)/\(step)") ?? "\(result)/\(step)" }
        return result.isEmpty ? "/" : result
    }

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
