internal import Glibc
internal import KVMetadata
internal import KVRegistry

/// A path that may hold the directory of a registry, or a symbolic link to one. This type inspects, copies and removes
/// that directory as a whole. A process that changes it must hold the lock of `RegistryLocation`.
struct LocalRegistry {
    struct Contents {
        /// The cluster's id, or nil if no server has written one yet.
        var cluster: String?
        /// For each registered node, whether its last process had a data directory.
        var hasDisk: [String: Bool] = [:]
    }

    /// Begins the name of a directory that is being copied or removed.
    static let temporaryPrefix = ".registry-"

    let path: String

    private var head: String { "\(path)/\(RegistryFolders.head)" }
    private var disks: String { "\(path)/\(RegistryFolders.disks)" }

    var exists: Bool { access(head, F_OK) == 0 && access("\(path)/nodes", F_OK) == 0 }
    var locks: NodeLocks? { try? NodeLocks(folder: Folder(path: "\(path)/nodes")) }
    /// Whether one of its servers lives, even a paused one.
    var isRunning: Bool { locks?.hasLivingProcess() ?? false }
    /// The cluster's id, or nil if the registry is missing, empty or unreadable.
    var cluster: String? { try? contents().cluster }

    /// Whether a data directory may depend on this registry. One that seems deleted may be moved, or not mounted.
    var mayHaveData: Bool {
        guard let contents = try? contents() else { return true }
        return contents.cluster != nil && (access(disks, F_OK) == 0 || contents.hasDisk.values.contains(true))
    }

    /// The time of the last write, or nil if there is no registry.
    var lastWrite: timespec? {
        var status = stat()
        return stat(head, &status) == 0 ? status.st_mtim : nil
    }

    /// Where the path leads, or nil if it is no symbolic link.
    var linkTarget: String? {
        var bytes = [CChar](repeating: 0, count: Int(PATH_MAX))
        let count = readlink(path, &bytes, bytes.count)
        return count < 0 ? nil : String(decoding: bytes[..<count].map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    func isSame(as other: LocalRegistry) -> Bool {
        RegistryLocation.absolute(path) == RegistryLocation.absolute(other.path)
    }

    /// A missing registry has empty contents.
    /// - Throws: if the registry is damaged, or of a release with another format.
    func contents() throws(RegistryError) -> Contents {
        var contents = Contents()
        guard exists else { return contents }
        var log = try WriteLog(head: Folder(path: head), writes: Folder(path: "\(path)/writes"))
        try log.catchUp()
        let stored = RegistrySnapshot(entries: log.table.entries(since: 0), revision: log.table.revision)
        for entry in try GenerationalRegistry.entriesInForce(in: stored, of: path) {
            do {
                if entry.key == "cluster" {
                    contents.cluster = try ClusterIdentity(json: entry.value).name
                } else if entry.key.hasPrefix("node/") {
                    let node = String(entry.key.trimmingPrefix("node/"))
                    contents.hasDisk[node] = try NodeRegistration(json: entry.value).disk != nil
                }
            } catch {
                throw RegistryError(
                    .unusable,
                    "the entry \(entry.key) of \(path) is unreadable: \(error); use the release that wrote it"
                )
            }
        }
        return contents
    }

    // MARK: The nodes' data directories

    /// The path of the data directory that a node has last used, or nil if none is recorded.
    func dataDirectory(of node: String) -> String? {
        (try? Folder(path: disks).read(Self.fileName(of: node))).map { String(decoding: $0, as: UTF8.self) }
    }

    func record(dataDirectory: String, of node: String) throws(RegistryError) {
        guard dataDirectory != self.dataDirectory(of: node) else { return }
        try RegistryFolders.makeFolder(disks)
        let folder = try Folder(path: disks)
        folder.remove(Self.fileName(of: node))
        try folder.create(Self.fileName(of: node), Array(dataDirectory.utf8), flushed: true)
    }

    private static func fileName(of node: String) -> String { PercentText.fileName(node) + ".path" }

    // MARK: Changing the directory

    /// Replaces what is at this path with a symbolic link.
    func link(to target: LocalRegistry) throws(RegistryError) {
        try RegistryFolders.makeFolder(RegistryLocation.folder(of: path))
        remove()
        guard symlink(target.path, path) == 0 else { throw Folder.failure("make \(path)") }
    }

    /// Replaces `target` with a copy. A crash leaves no partial registry there.
    func copy(to target: LocalRegistry) throws(RegistryError) {
        let copy = target.temporaryPath()
        for name in RegistryFolders.all where access("\(path)/\(name)", F_OK) == 0 {
            try RegistryFolders.makeFolder("\(copy)/\(name)")
            let source = try Folder(path: "\(path)/\(name)")
            let destination = try Folder(path: "\(copy)/\(name)")
            for file in try source.names() { try destination.create(file, source.read(file) ?? [], flushed: true) }
        }
        try Folder(path: copy).flush()
        try LocalRegistry(path: copy).move(to: target)
    }

    /// Replaces `target` with this registry, which may be on another file system.
    func move(to target: LocalRegistry) throws(RegistryError) {
        let parent = RegistryLocation.folder(of: target.path)
        try RegistryFolders.makeFolder("\(parent)/")
        target.remove()
        if rename(path, target.path) == 0 { return try Folder(path: "\(parent)/").flush() }
        guard errno == EXDEV else { throw Folder.failure("move \(path) to \(target.path)") }
        try copy(to: target)
        remove()
    }

    /// Removes the link, or else the registry. A crash leaves no partial registry at this path.
    func remove() {
        if linkTarget != nil {
            unlink(path)
            return
        }
        // A directory without `head` is a registry whose creation was interrupted, or belongs to somebody else.
        let removed = exists ? temporaryPath() : path
        let isRegistry = removed != path && rename(path, removed) == 0
        for name in RegistryFolders.all {
            if isRegistry, let folder = try? Folder(path: "\(removed)/\(name)") {
                for file in (try? folder.names()) ?? [] { folder.remove(file) }
            }
            rmdir("\(removed)/\(name)")
        }
        rmdir(removed)
    }

    private func temporaryPath() -> String {
        "\(RegistryLocation.folder(of: path))/\(Self.temporaryPrefix)\(UInt64.random(in: .min ... .max))"
    }
}
