import KVDiskLog
import KVNode

/// The subdirectories of the data directory in which a node saves its copy of a shard if a recovery has discarded
/// writes that the copy holds. `shardkv restore` can read them.
struct QuarantineDirectories: QuarantineFolder {
    let path: String
    let disk: FileDisk

    func names() throws(DiskError) -> [String] { try disk.names() }

    func open(_ name: String) throws(DiskError) -> any Disk { try FileDisk(path: "\(path)/\(name)", creates: true) }

    func rename(_ name: String, to newName: String) throws(DiskError) {
        try disk.rename(name, to: newName)
        try disk.flushNames()
    }
}
