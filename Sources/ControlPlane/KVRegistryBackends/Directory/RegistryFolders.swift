internal import CLinux
internal import Glibc
internal import KVRegistry

/// The folders of a registry's directory.
struct RegistryFolders {
    static let head = "head"
    /// Has a file for each node with the path of its data directory. Only servers without `--registry` make it.
    static let disks = "disks"
    static let all = [head, "writes", "nodes", disks]

    let head: Folder
    let writes: Folder
    let nodes: Folder

    /// Creates any missing folders. Several processes may do so concurrently.
    init(path: String) throws(RegistryError) {
        try Self.makeFolder(path)
        var system = statfs()
        guard statfs(path, &system) == 0 else { throw Folder.failure("look at \(path)") }
        if Self.isNetworkFileSystem(UInt32(truncatingIfNeeded: system.f_type)) {
            throw RegistryError(
                .unusable,
                """
                \(path) is on a network file system, whose locks and change notifications cannot be relied on; \
                specify a directory on a local disk (--registry DIR), or for several machines etcd (--registry \
                etcd://HOST:PORT)
                """
            )
        }
        if access("\(path)/\(Self.head)", F_OK) != 0 { try Self.begin(path) }
        head = try Folder(path: "\(path)/\(Self.head)")
        writes = try Folder(path: "\(path)/writes")
        nodes = try Folder(path: "\(path)/nodes")
    }

    /// Initialises a registry. The `head` folder appears last and atomically, with its first file in it.
    private static func begin(_ path: String) throws(RegistryError) {
        if let other = try Folder(path: path).names().first(where: { !all.contains($0) }) {
            throw RegistryError(
                .unusable,
                "\(path) is not a registry, and contains \(other); specify an empty or a new directory: --registry DIR"
            )
        }
        try makeFolder("\(path)/writes")
        try makeFolder("\(path)/nodes")
        let first = WriteName(revision: 0)
        let prepared = "\(path)/.head-\(first)"
        try makeFolder(prepared)
        try Folder(path: prepared).create("\(first)", [])
        if rename(prepared, "\(path)/\(head)") != 0 {
            // Another process was faster.
            let code = errno
            unlink("\(prepared)/\(first)")
            rmdir(prepared)
            errno = code
            guard code == EEXIST || code == ENOTEMPTY else { throw Folder.failure("make \(path)/\(head)") }
        }
    }

    /// Creates a folder and its missing parent folders.
    static func makeFolder(_ path: String) throws(RegistryError) {
        if mkdir(path, 0o700) == 0 || errno == EEXIST { return }
        guard errno == ENOENT, let slash = path.lastIndex(of: "/"), slash > path.startIndex else {
            throw Folder.failure("make \(path)")
        }
        try makeFolder(String(path[..<slash]))
        if mkdir(path, 0o700) != 0 && errno != EEXIST { throw Folder.failure("make \(path)") }
    }

    /// Whether a `statfs` type is one of Linux's network file systems. Network mounts through FUSE are not detected.
    static func isNetworkFileSystem(_ type: UInt32) -> Bool {
        let types: [UInt32] = [
            0x6969,  // NFS
            0x517b, 0xff53_4d42, 0xfe53_4d42,  // SMB
            0x5346_414f, 0x6b41_4653,  // AFS
            0x00c3_6400,  // Ceph
            0x0bd0_0bd0,  // Lustre
            0x7461_636f,  // OCFS2
            0x0116_1970,  // GFS2
            0x7375_7245,  // Coda
        ]
        return types.contains(type)
    }
}
