internal import KVRegistry

/// The registry's log of writes, stored in a directory. It uses no locks, because a process that is suspended while it
/// holds a lock would block all others.
///
/// Each write is a file in `writes/`, which names the write before it. The folder `head/` holds one empty file, named
/// after the newest write. A process commits a write by renaming that file. If several processes try, one succeeds, and
/// the others no longer find the old name. A write is therefore atomic, even if its process crashes.
struct WriteLog: ~Copyable {
    /// The log is compacted after this many bytes of changes, or after the size of all entries if that is greater.
    /// Compaction writes all entries again and deletes the old files.
    private static let minChangedBytes = 256 << 10
    /// The least disk space that a file occupies.
    private static let blockBytes = 4096

    private let head: Folder
    private let writes: Folder

    /// The registry's content as of the write `newest`.
    private(set) var table = RegistryTable()
    private var newest: WriteName?
    /// How many more bytes of changes may be written before the next compaction.
    private var room = 0

    init(head: Folder, writes: Folder) {
        self.head = head
        self.writes = writes
    }

    /// Updates `table` with at least all writes that were committed before this call.
    /// - Returns: the newest write in the table.
    @discardableResult mutating func catchUp() throws(RegistryError) -> WriteName {
        while true {
            let name = try readHead()
            if name == newest { return name }
            if let newest, name.revision <= newest.revision { throw wentBack(from: newest, to: name) }
            if try load(name) { return name }
            // The file of the write that `head/` names always exists, unless a power failure has destroyed it.
            if try readHead() == name, try recover(name) { return name }
        }
    }

    /// Throws if the log cannot be read, or no file can be created in `writes/`.
    mutating func check() throws(RegistryError) {
        // Create a trial file. If this process crashes before removing it, the next compaction removes it.
        let name = "\(WriteName(revision: try catchUp().revision + 1))"
        do throws(RegistryError) { try writes.create(name, [0]) } catch {
            // Strip the random file name, so that repeated checks give the same message.
            throw RegistryError(error.reason, error.message.replacing("/\(name)", with: "/…"))
        }
        writes.remove(name)
    }

    mutating func replace(_ changes: [RegistryChange]) throws(RegistryError) -> [RegistryOutcome] {
        while true {
            let previous = try catchUp()
            let (outcomes, write) = table.evaluate(changes)
            if write.entries.isEmpty { return outcomes }
            if try commit(write, after: previous) { return outcomes }
        }
    }

    /// Writes the file of a write, and commits it by renaming the file in `head/`.
    /// - Returns: false if another process committed a write first.
    private mutating func commit(_ write: RegistrySnapshot, after previous: WriteName) throws(RegistryError) -> Bool {
        let name = WriteName(revision: write.revision)
        var file = WriteFile(previous: previous, entries: write.entries)
        let isWhole = room <= 0
        if isWhole {
            var whole = table
            whole.apply(write)
            file = WriteFile(previous: nil, entries: whole.entries(since: 0))
        }
        let bytes = file.bytes
        // The write must survive a power failure: a shard's recovery relies on the registry to know which disks have
        // all records (rule R10 in docs/internals/replication.md).
        try writes.create("\(name)", bytes, flushed: true)
        guard try head.rename("\(previous)", to: "\(name)") else {
            writes.remove("\(name)")
            return false
        }
        table.apply(write)
        newest = name
        room = isWhole ? max(bytes.count, Self.minChangedBytes) : room - bytes.count - Self.blockBytes
        if isWhole { removeWrites(before: name) }
        return true
    }

    /// Removes the files of earlier revisions, including those left by processes that crashed before committing.
    private func removeWrites(before name: WriteName) {
        for other in (try? writes.names())?.compactMap({ WriteName($0) }) ?? []
        where other.revision <= name.revision && other != name {
            writes.remove("\(other)")
        }
    }
}

extension WriteLog {
    private func readHead() throws(RegistryError) -> WriteName {
        // Retry, because a listing during a rename may show neither the old name nor the new one.
        for _ in 0..<100 {
            if let name = try head.names().compactMap({ WriteName($0) }).max() { return name }
        }
        throw RegistryError(.unusable, "\(head.path) was removed; \(RegistryError.howToRepair)")
    }

    /// Loads the chain of writes from `name` back to the table's newest one, or to a full snapshot.
    /// - Returns: false if a file is missing or damaged. The table is then unchanged.
    private mutating func load(_ name: WriteName) throws(RegistryError) -> Bool {
        var files: [(name: WriteName, file: WriteFile, size: Int)] = []
        var next: WriteName? = name
        while let name = next, name != newest, name.revision > 0 {
            guard let bytes = try writes.read("\(name)"), let file = WriteFile(bytes: bytes) else { return false }
            files.append((name, file, bytes.count))
            next = file.previous
        }
        for (name, file, size) in files.reversed() {
            table.apply(RegistrySnapshot(entries: file.entries, revision: name.revision))
            room = file.previous == nil ? max(size, Self.minChangedBytes) : room - size - Self.blockBytes
        }
        newest = name
        return true
    }

    /// Falls back to the newest intact write when later files are missing or damaged, as after a power failure. It
    /// keeps the revision of `name`, so that no revision is reused.
    /// - Returns: false if another process has written meanwhile.
    private mutating func recover(_ name: WriteName) throws(RegistryError) -> Bool {
        table = RegistryTable()
        newest = nil
        room = 0
        let candidates = try writes.names().compactMap { WriteName($0) }.filter { $0.revision < name.revision }
        for candidate in candidates.sorted().reversed() where try load(candidate) {
            // Another process may have compacted the log, and removed the files.
            guard try readHead() == name else { break }
            table.apply(RegistrySnapshot(entries: [], revision: name.revision))
            newest = name
            room = 0
            return true
        }
        table = RegistryTable()
        newest = nil
        if try readHead() != name { return false }
        throw RegistryError(
            .unusable,
            "the files in \(writes.path) are damaged; rename the registry's directory, and \(RegistryError.howToRepair)"
        )
    }

    private func wentBack(from old: WriteName, to new: WriteName) -> RegistryError {
        RegistryError(
            .wentBack,
            """
            the registry in \(head.path) went back from revision \(old.revision) to \(new.revision): it was restored \
            from a backup; \(RegistryError.howToRepair)
            """
        )
    }
}
