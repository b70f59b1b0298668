internal import KVCore
internal import KVDiskLog
internal import KVNode
import KVReplica
internal import SimulatedDisk

/// The directories in which one machine has quarantined copies.
final class SimulatedQuarantineFolder: QuarantineFolder, @unchecked Sendable {
    let path = "data"
    private var directories: [String: SimulatedDisk] = [:]

    func names() -> [String] { directories.keys.sorted() }

    func open(_ name: String) -> any Disk {
        let disk = directories[name] ?? SimulatedDisk(seed: 1)
        directories[name] = disk
        return disk
    }

    func rename(_ name: String, to newName: String) { directories[newName] = directories.removeValue(forKey: name) }

    /// The keys of the values that `restore` would read.
    func keys() throws -> Set<String> {
        var keys: Set<String> = []
        for (name, disk) in directories where QuarantineName(name) != nil {
            let logReplay = try LogReplay(disk: disk, identity: nil)
            while logReplay.loadNext({ entry in
                guard case .record(let record) = entry, record.kind == .live else { return }
                keys.insert(String(decoding: record.key, as: UTF8.self))
            }) {}
            if !logReplay.report.faults.isEmpty { return [] }
        }
        return keys
    }
}

extension SimulatedCluster {
    func quarantineFolder(_ name: String) -> SimulatedQuarantineFolder {
        let folder = asideFolders[name] ?? SimulatedQuarantineFolder()
        asideFolders[name] = folder
        return folder
    }

    /// The keys of the values that a machine has quarantined.
    package func keysQuarantined(on name: String) throws -> Set<String> { try quarantineFolder(name).keys() }

    /// The machine's next process finds an empty directory in the place of its volume.
    package func unmount(_ name: String) {
        log("the volume of \(name) is not mounted")
        if unmounted[name] == nil { unmounted[name] = disk(name) }
        disks[name] = nil
    }

    /// The machine's next process finds its volume again.
    package func mount(_ name: String) {
        guard let volume = unmounted.removeValue(forKey: name) else { return }
        log("the volume of \(name) is mounted")
        disks[name] = volume
    }
}
