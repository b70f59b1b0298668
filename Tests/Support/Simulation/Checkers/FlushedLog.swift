internal import KVCore
internal import KVDiskLog
internal import SimulatedDisk

/// The keys and versions that a replay of one disk's flushed bytes finds.
///
/// A replay reads the files that the manifest lists, and what it finds in each depends only on that file's bytes and on
/// the manifest. So this type reads only the files that have changed, and all of them when the manifest changes.
struct FlushedLog: Equatable {
    /// The records and renewals of one file.
    private struct Records: Equatable {
        private struct Record: Equatable {
            let key: Range<Int>
            let version: Version
        }

        private var keys: [UInt8] = []
        private var records: [Record] = []

        mutating func append(_ key: UnsafeRawBufferPointer, _ version: Version) {
            records.append(Record(key: keys.count..<keys.count + key.count, version: version))
            keys += key
        }

        func contains(_ key: [UInt8], atLeast version: Version) -> Bool {
            records.contains { $0.version >= version && keys[$0.key].elementsEqual(key) }
        }
    }

    private var files: [String: [UInt8]] = [:]
    private var records: [String: Records] = [:]

    init(of disk: SimulatedDisk) { update(from: disk) }

    /// Whether a replay finds the key with this version, or with a later one.
    func contains(_ key: [UInt8], atLeast version: Version) -> Bool {
        records.values.contains { $0.contains(key, atLeast: version) }
    }

    mutating func update(from disk: SimulatedDisk) {
        let old = exchange(&files, with: disk.flushedFiles)
        let changed = Set(old.keys).union(files.keys).filter { old[$0] != files[$0] }
        if changed.isEmpty { return }
        func isManifest(_ name: String) -> Bool { name.hasPrefix("manifest") }
        let stale = changed.contains(where: isManifest) ? changed.union(files.keys) : changed
        for name in stale { records[name] = nil }
        let part = SimulatedDisk(files: files.filter { isManifest($0.key) || stale.contains($0.key) })
        guard let replay = try? LogReplay(disk: part, identity: nil) else { return }
        var found: [Records] = []
        var next = Records()
        while replay.loadNext({ entry in
            if case .record(let record) = entry { next.append(record.key, record.version) }
            if case .renewal(let renewal) = entry { next.append(renewal.key, renewal.version) }
        }) {
            // The report lists the files that were there to be read.
            if replay.report.files.count > found.count { found.append(exchange(&next, with: Records())) }
        }
        for (file, found) in zip(replay.report.files, found) { records[file.name] = found }
    }
}
