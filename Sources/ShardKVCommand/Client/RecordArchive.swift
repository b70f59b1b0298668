import KVCore
import KVDiskLog
import KVStorage
import KVEventLoop

/// The values of some data directories and backups, the newest of each key, also those past their deadline.
struct RecordArchive {
    struct Record: Sendable {
        var key: [UInt8]
        var value: [UInt8]
        /// Milliseconds since 1970; 0 = never.
        var deadline: UInt64
    }

    private let disks: [(path: String, disk: FileDisk)]
    /// The size of all files.
    let bytes: Int

    init(_ directories: [String]) throws(CommandFailure) {
        var disks: [(path: String, disk: FileDisk)] = []
        var bytes = 0
        for path in directories {
            do {
                let disk = try FileDisk(path: path, creates: false)
                disks.append((path, disk))
                bytes += try Recovery(disk: disk, identity: nil).bytes
            } catch { throw CommandFailure("\(path): \(error)") }
        }
        self.disks = disks
        self.bytes = bytes
    }

    /// One of `count` parts of all keys.
    /// - Parameter allowsDamage: a directory that lacks records is a warning, not an error.
    /// - Returns: also the greatest version of all parts, tombstones included.
    func read(part: Int, of count: Int, allowsDamage: Bool) throws(CommandFailure) -> (
        live: [Record], greatest: Version
    ) {
        let now = SteadyClock.wall.milliseconds
        let pool = MemoryPool(limitBytes: 0, hashSeed: .random(in: .min ... .max))
        let store = ShardStore(pool: pool, stripeCount: 8, bucketCount: 16)
        var faults: [String] = []
        var greatest = Version.none
        for (path, disk) in disks {
            do throws(LogError) {
                let recovery = try Recovery(disk: disk, identity: nil)
                while recovery.loadNext({ record in
                    greatest = max(greatest, record.version)
                    let fingerprint = RoutingHash.fingerprint(record.key)
                    guard fingerprint % UInt64(count) == part else { return }
                    let hash = pool.hash(record.key)
                    _ = store.stripe(hash).merge(
                        key: record.key,
                        hash: hash,
                        fingerprint: fingerprint,
                        value: record.value,
                        version: record.version,
                        expiresAt: record.deadline,
                        kind: record.kind,
                        now: now
                    )
                }) {}
                faults += recovery.report.faults.map { "\(path): \($0)" }
            } catch { throw CommandFailure("\(path): \(error)") }
        }
        if let fault = faults.first, !allowsDamage {
            throw CommandFailure("\(fault); add --allow-damage to restore what is left")
        }
        for fault in faults where part == 0 { StandardStream.note("warning: \(fault)") }
        var records: [Record] = []
        var cursor: ScanCursor? = .start
        while let from = cursor {
            cursor = store.scan(from: from, maxBytes: 1 << 30, budget: 1 << 20) {
                guard $0.kind == .live else { return false }
                records.append(Record(key: Array($0.key), value: Array($0.value), deadline: $0.expiresAt))
                return true
            }
        }
        return (records, greatest)
    }
}
