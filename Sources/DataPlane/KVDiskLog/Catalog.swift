/// The files of a data directory. It creates files, lists the valid ones in the manifest, and deletes the others.
///
/// `log-N` and `checkpoint-N` hold records. `spare-N` is reserved space.
///
/// The manifest is the file that says which of them to replay at startup. A checkpoint is a snapshot of all records,
/// which replaces the older log files.
struct Catalog: Sendable {
    let disk: any Disk
    let segmentBytes: Int
    private let reservedSegments: Int
    let ablations: LogAblations
    /// The manifest in memory. The one on disk may be older until `commit` returns.
    var manifest: Manifest {
        didSet { isCommitted = false }
    }
    /// Obsolete files, in the order of their deletion.
    private(set) var dropped: [String]
    /// The preallocated files. Recycled log files come first. The log takes its files from the front, because flushing
    /// to blocks that were written before is faster.
    private(set) var spares: [String]
    /// The files reserved for the running checkpoint. The log must not use them, because only a finished checkpoint can
    /// free the log's disk space.
    private var checkpointSpares: [String] = []
    /// How many files were reserved for it, including those that it has used since.
    private var checkpointFileCount = 0
    /// The files in which damage was found. They are never recycled, because their sectors may be bad.
    private var damaged: Set<String> = []
    private var nextNumber: UInt64
    /// Whether `manifest` is the one on the disk.
    private(set) var isCommitted = false
    private var lastStep: Int
    private var hasManifestRoom = false
    /// The out-of-space error from the last attempt to create a file, or nil if there was room.
    private(set) var fullness: DiskError?

    /// With this many spare files, an old log file is deleted and not reused.
    private static let maxSpares = 4

    /// - Parameter names: all files of the directory.
    init(disk: any Disk, _ configuration: WriteAheadLog.Configuration, manifest: Manifest, names: [String]) {
        let segmentBytes = configuration.segmentBytes
        self.disk = disk
        self.segmentBytes = segmentBytes
        reservedSegments = configuration.reservedSegments
        ablations = configuration.ablations
        self.manifest = manifest
        let files = names.compactMap(FileName.init)
        nextNumber = ((files.map(\.number) + manifest.files.map(\.number)).max() ?? 0) + 1
        lastStep = manifest.step
        // A power cut may have undone a spare file's preallocation, so allocate its space again.
        let isSpare = { (file: FileName) in file.kind == nil && (try? disk.open(file.name, room: segmentBytes)) != nil }
        spares = files.filter(isSpare).map(\.name)
        let known = Set(manifest.files.map(\.name) + spares)
        dropped = files.map(\.name).filter { !known.contains($0) }
    }

    private var hasReserve: Bool { spares.count >= reservedSegments }

    /// The preallocated space beyond the reserve, with all that the running checkpoint has got.
    var surplusBytes: Int { (spares.count - reservedSegments + checkpointFileCount) * segmentBytes }

    // MARK: Valid files

    /// A file that the manifest names but the directory lacks.
    var missingFile: String? {
        guard let names = try? Set(disk.names()) else { return nil }
        return manifest.files.lazy.map(\.name).first { !names.contains($0) }
    }

    mutating func noteDamage(in name: String) { damaged.insert(name) }

    func isDamaged(_ name: String) -> Bool { damaged.contains(name) }

    /// Whether the manifest lists a file that is damaged or missing.
    var hasDamage: Bool {
        manifest.damagedShards != .empty || !damaged.isEmpty && manifest.files.contains { damaged.contains($0.name) }
    }

    /// Compares both copies of the manifest with the one in memory. After a difference, the next flush rewrites them.
    mutating func verifyManifest() -> LogDataLoss? {
        guard isCommitted, let names = try? disk.names() else { return nil }
        let expected = Array(manifest.text.utf8)
        for name in Manifest.names {
            if names.contains(name) {
                guard let file = try? disk.open(name, room: nil),
                    var window = try? FileWindow(file, bytes: expected.count)
                else { continue }
                file.evict(expected.indices)
                let content = window.size == expected.count ? window.bytes(at: 0, count: window.size) : nil
                if content?.elementsEqual(expected) == true { continue }
            }
            isCommitted = false
            return .damaged(file: name, bytes: expected.indices)
        }
        return nil
    }

    /// Checks that the files are listed in replay order, and that none has two uses.
    func checkInvariants() {
        for (file, next) in zip(manifest.files, manifest.files.dropFirst()) {
            precondition(file.kind == next.kind ? file.number < next.number : next.kind == .log, "files are in order")
            precondition(!file.isProvisional || next.isProvisional, "no valid file follows a provisional one")
        }
        let names = manifest.files.map(\.name) + spares + checkpointSpares + dropped
        precondition(Set(names).count == names.count, "a file is either valid, spare or obsolete")
    }

    /// Replaces both copies of the manifest. A power cut leaves the old one or the new one.
    mutating func commit() throws(DiskError) {
        checkInvariants()
        lastStep += 1
        manifest.step = lastStep
        let bytes = Array(manifest.text.utf8)
        for name in Manifest.names {
            let file = try disk.open(name + ".new", room: bytes.count)
            try file.write(bytes, at: 0)
            try file.truncate(to: bytes.count)
            if !ablations.contains(.manifestFlush) { try file.flush() }
            try disk.rename(name + ".new", to: name)
        }
        try disk.flushNames()
        isCommitted = true
        hasManifestRoom = false
        try? makeManifestRoom(textBytes: bytes.count)
    }

    /// Reserves space for the next manifests, so that they can be written on a full disk too.
    private mutating func makeManifestRoom(textBytes: Int) throws(DiskError) {
        let room = (textBytes / 4096 + 2) * 4096
        for name in Manifest.names { _ = try disk.open(name + ".new", room: room) }
        hasManifestRoom = true
    }

    /// Writes any pending manifest change. A file may be deleted only when no manifest on disk lists it, so that a
    /// tombstone disappears atomically with all older records of its key.
    mutating func commitBeforeDeletion() throws(DiskError) {
        if !isCommitted, !ablations.contains(.manifestFirst) { try commit() }
    }

    /// Creates a log or checkpoint file. The caller must add it to the manifest.
    /// - Parameters:
    ///   - notes: the frame of metadata to write at its start.
    ///   - first: a frame that must fit into the file, even if it exceeds the usual size.
    ///   - usesReserve: whether to use the spare files that are reserved for a full disk.
    mutating func makeSegment(
        _ kind: SegmentKind,
        notes: LogFrame?,
        first: LogFrame?,
        usesReserve: Bool
    ) throws(DiskError) -> LogSegment {
        let room = max(segmentBytes, LogSegmentHeader.size + (notes?.size ?? 0) + (first?.size ?? 0))
        let isQuarantined = kind == .checkpoint && !checkpointSpares.isEmpty
        let spare = isQuarantined ? checkpointSpares.removeLast() : try takeSpare(for: kind, usesReserve: usesReserve)
        let file: any DiskFile
        do {
            file = try disk.open(spare, room: room)
        } catch {
            spares.append(spare)
            throw error
        }
        let id = ablations.contains(.segmentID) ? 0 : UInt64.random(in: .min ... .max)
        let header = LogSegmentHeader(kind: kind, number: takeNumber(), id: id, identity: manifest.identity)
        let name = LogSegment.name(kind, header.number)
        do {
            let segment = try LogSegment(header, file: file, room: room, notes: notes)
            try disk.rename(spare, to: name)
            try disk.flushNames()
            return segment
        } catch {
            // If the cleanup fails too, the next start finds the leftover files.
            try? disk.remove(spare)
            try? disk.remove(name)
            throw error
        }
    }

    /// Reserves one more spare file for the checkpoint. On failure, it releases all of the checkpoint's reserved files.
    mutating func reserveForCheckpoint(usesReserve: Bool) throws(DiskError) {
        do { checkpointSpares.append(try takeSpare(for: .checkpoint, usesReserve: usesReserve)) } catch {
            endCheckpoint(dropping: [])
            throw error
        }
        checkpointFileCount += 1
    }

    /// Ends the checkpoint, and queues `names` and the checkpoint's unused spare files for deletion.
    mutating func endCheckpoint(dropping names: [String]) {
        dropped += names + exchange(&checkpointSpares, with: [])
        checkpointFileCount = 0
    }

    /// Whether the disk is full, and a checkpoint of this size would free more space than it takes. The checkpoint must
    /// fit into the spare files, leaving one for the log.
    func gainsRoom(byCheckpointOf bytes: Int) -> Bool {
        let freed = manifest.files.reduce(0) { $0 + ($1.end ?? segmentBytes) }
        return fullness != nil && bytes < (spares.count - 1) * segmentBytes && freed > bytes + segmentBytes
    }

    private mutating func takeSpare(for kind: SegmentKind, usesReserve: Bool) throws(DiskError) -> String {
        if spares.count <= reservedSegments {
            let known = fullness
            do { try makeSpare() } catch {
                // A checkpoint that lacks space does not mark the disk as full: the log still has room in its own file.
                if kind == .checkpoint { fullness = known }
                if spares.isEmpty || error.isFull && !usesReserve { throw error }
            }
        }
        return kind == .log ? spares.removeFirst() : spares.removeLast()
    }

    private mutating func makeSpare() throws(DiskError) {
        let name = "spare-\(takeNumber())"
        do {
            _ = try disk.open(name, room: segmentBytes)
        } catch {
            if error.isFull { fullness = error }
            try? disk.remove(name)
            throw error
        }
        fullness = nil
        spares.append(name)
    }

    private mutating func takeNumber() -> UInt64 {
        defer { nextNumber += 1 }
        return nextNumber
    }

    // MARK: Obsolete files

    mutating func drop(_ names: [String]) { dropped += names }

    /// Does one step of cleanup: deletes or recycles an obsolete file, or preallocates spare files.
    /// - Returns: Whether there is more to do.
    mutating func tidy() throws(DiskError) -> Bool {
        try commitBeforeDeletion()
        if let name = dropped.first {
            let isLog = FileName(name)?.kind == .log
            let wanted = isLog && fullness == nil ? Self.maxSpares : reservedSegments + 1
            if spares.count < wanted, !damaged.contains(name) {
                try recycle(name, at: isLog ? 0 : spares.count)
            } else {
                try disk.remove(name)
            }
            damaged.remove(dropped.removeFirst())
            try disk.flushNames()
        } else {
            try fillReserve()
        }
        return !dropped.isEmpty || !hasReserve || !hasManifestRoom || fullness != nil
    }

    /// Makes spare files of obsolete ones, such as those of an unfinished checkpoint, until the reserve is complete and
    /// the disk has room.
    mutating func recycleIntoReserve() throws(DiskError) {
        while !dropped.isEmpty, !hasReserve || fullness != nil { _ = try tidy() }
    }

    mutating func fillReserve() throws(DiskError) {
        if !hasManifestRoom { try makeManifestRoom(textBytes: manifest.text.utf8.count) }
        while !hasReserve || fullness != nil { try makeSpare() }
    }

    mutating func giveBackRoom() {
        for name in spares + dropped + Manifest.names.map({ $0 + ".new" }) { try? disk.remove(name) }
        spares = []
        dropped = []
        hasManifestRoom = false
    }

    private mutating func recycle(_ name: String, at place: Int) throws(DiskError) {
        let spare = "spare-\(takeNumber())"
        do {
            // Restore the standard size. The file may have been truncated, or may have grown for a very large record.
            try disk.open(name, room: segmentBytes).truncate(to: segmentBytes)
            try disk.rename(name, to: spare)
            spares.insert(spare, at: place)
        } catch {
            try disk.remove(name)
        }
    }
}
