import Glibc
import KVRedisCommands
import KVRedisKeys
import KVWire

/// A worker's copies of the records that one script uses. It fetches missing records from the server, and buffers the
/// script's writes.
///
/// The bytes of a key's overwritten value stay valid until `endCommand`. The records of large collections are only
/// passed through, because the interpreter caches them, and writes them when the script ends. No other `RecordSpace` is
/// supported.
final class BorrowedKeyspace: Keyspace {
    private struct Name: Hashable {
        let bytes: Bytes

        static func == (left: Name, right: Name) -> Bool { left.bytes.equals(right.bytes) }
        func hash(into hasher: inout Hasher) { hasher.combine(bytes: bytes) }
    }

    private final class Entry {
        let key: CopiedBytes
        var value: CopiedBytes?
        var expiresAt: Int64
        var version: UInt64
        /// Whether the server has confirmed that the script's client may write the key.
        var isWritable = false
        var change: Change.Kind?
        /// The key's last event, if there was no room for it among the queued changes.
        var lastEvent: KeyEvent?

        init(_ key: Bytes, _ record: KeyspaceRecord?) {
            self.key = CopiedBytes(key)
            value = record.map { CopiedBytes($0.value) }
            expiresAt = record?.expiresAt ?? 0
            version = record?.version ?? 0
        }
    }

    /// Beyond this size of its key events, a script reports only the last one of each key. So a subscriber cannot make
    /// a script run out of memory.
    private static var maxEventBytes: Int { 256 << 10 }

    var wantsEvents = false
    var now: Int64 = 0
    var version: UInt64 = 0
    var maxValueBytes = 0
    var isReadOnly = false
    var isFull: Bool { false }

    private let channel: Channel
    private var entries: [Name: Entry] = [:]
    /// The most recently used entry. It saves the dictionary lookup for the many scripts that use only one key.
    private var lastUsed: Entry?
    private var overwritten: [CopiedBytes?] = []
    private var treeRecords: [[UInt8]: (value: CopiedBytes, version: UInt64)] = [:]
    private var subscriberCounts: [[UInt8]: Int] = [:]
    private var eventBytes = 0
    /// The changes that have no entry: messages, key events, and the records of large collections.
    private let queued = MessageWriter(output: OutputBuffer(capacity: 4 << 10))

    init(_ channel: Channel) { self.channel = channel }

    func addRecord(from message: inout MessageReader) throws(ExchangeFailure) {
        let (key, isWritable, record) = try (message.bytes(), message.flag(), message.record())
        let entry = known(key) ?? Entry(key, record)
        entry.isWritable = isWritable
        entries[Name(bytes: entry.key.bytes)] = entry
        lastUsed = entry
    }

    /// Queues a PUBLISH for the server to apply. The worker cannot write the message's record itself, because the
    /// record's key depends on the messages that the same request has already published.
    /// - Returns: the number of subscribers, or nil if the script may not use the channel.
    func publish(_ message: Bytes, on name: Bytes) -> Int? {
        guard let count = subscriberCounts[Array(name)] ?? fetchSubscriberCount(of: name) else { return nil }
        queued.add(Change(kind: .publish, key: name, value: message))
        return count
    }

    private func fetchSubscriberCount(of name: Bytes) -> Int? {
        channel.begin(.needSubscribers).add(name)
        do {
            var answer = try channel.exchange()
            guard try answer.kind() == .subscribers else { return nil }
            let count = try answer.number()
            subscriberCounts[Array(name)] = count
            return count
        } catch { _exit(1) }
    }

    func addChanges(to result: MessageWriter) {
        for entry in entries.values {
            guard let kind = entry.change else { continue }
            let value = kind == .set ? entry.value?.bytes : nil
            result.add(Change(kind: kind, key: entry.key.bytes, value: value ?? .empty, expiresAt: entry.expiresAt))
        }
        result.output.append(queued.output.bytes)
        guard eventBytes > Self.maxEventBytes else { return }
        for entry in entries.values {
            entry.lastEvent?.name.withUnsafeBytes { result.add(Change(kind: .event, key: entry.key.bytes, value: $0)) }
        }
    }

    func endCommand() { overwritten.removeAll(keepingCapacity: overwritten.count < 64) }

    func clear() {
        entries.removeAll(keepingCapacity: entries.count < 64)
        lastUsed = nil
        if !treeRecords.isEmpty { treeRecords = [:] }
        if !subscriberCounts.isEmpty { subscriberCounts = [:] }
        eventBytes = 0
        queued.output.clear()
    }

    // MARK: Keyspace

    func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle? {
        if let entry = known(key), entry.isWritable || !writing { return nil }
        let question = channel.begin(.needRecord)
        question.add(key)
        question.add(writing)
        do {
            var answer = try channel.exchange()
            if try answer.kind() == .obstacle { return KeyObstacle(rawValue: UInt8(try answer.number())) }
            try addRecord(from: &answer)
            return nil
        } catch { _exit(1) }
    }

    func find(_ name: Bytes, in space: RecordSpace) -> KeyspaceRecord? {
        if space == .tree { return find(treeRecord: Array(name)) }
        let entry = entry(name, in: space)
        return entry.value.map { KeyspaceRecord(value: $0.bytes, expiresAt: entry.expiresAt, version: entry.version) }
    }

    func set(_ name: Bytes, in space: RecordSpace, to value: Bytes, expiresAt: Int64) {
        if space == .tree { return queued.add(Change(kind: .setTreeRecord, key: name, value: value)) }
        replace(entry(name, in: space), with: CopiedBytes(value), expiresAt: expiresAt)
    }

    func expire(_ name: Bytes, in space: RecordSpace, at expiresAt: Int64) {
        let entry = entry(name, in: space)
        entry.expiresAt = expiresAt
        entry.change = entry.change ?? .expire
    }

    func delete(_ name: Bytes, in space: RecordSpace) {
        if space == .tree { return queued.add(Change(kind: .deleteTreeRecord, key: name)) }
        let entry = entry(name, in: space)
        if entry.value != nil { replace(entry, with: nil, expiresAt: 0) }
    }

    func note(_ event: KeyEvent, of key: Bytes) {
        guard wantsEvents else { return }
        eventBytes += 48 + key.count
        if eventBytes > Self.maxEventBytes {
            entry(key, in: .key).lastEvent = event
        } else {
            event.name.withUnsafeBytes { queued.add(Change(kind: .event, key: key, value: $0)) }
        }
    }

    private func find(treeRecord name: [UInt8]) -> KeyspaceRecord? {
        if treeRecords[name] == nil { fetch(treeRecord: name, others: []) }
        return treeRecords[name].map { KeyspaceRecord(value: $0.value.bytes, expiresAt: 0, version: $0.version) }
    }

    func prefetch(pages names: @autoclosure () -> [[UInt8]]) {
        let missing = names().filter { treeRecords[$0] == nil }
        if missing.count > 1 { fetch(treeRecord: missing[0], others: missing.dropFirst()) }
    }

    private func fetch(treeRecord name: [UInt8], others: ArraySlice<[UInt8]>) {
        // Decoded pages point into the copies, so none is ever replaced.
        func keep(_ record: KeyspaceRecord?, as name: [UInt8]) {
            if let record, treeRecords[name] == nil { treeRecords[name] = (CopiedBytes(record.value), record.version) }
        }
        let question = channel.begin(.needTreeRecord)
        name.withUnsafeBytes { question.add($0) }
        for other in others { other.withUnsafeBytes { question.add($0) } }
        do {
            var answer = try channel.exchange()
            guard try answer.kind() == .treeRecord else { return }
            keep(try answer.record(), as: name)
            while !answer.isAtEnd {
                let name = Array(try answer.bytes())
                keep(try answer.record(), as: name)
            }
        } catch { _exit(1) }
    }

    private func replace(_ entry: Entry, with value: CopiedBytes?, expiresAt: Int64) {
        overwritten.append(exchange(&entry.value, with: value))
        entry.expiresAt = expiresAt
        entry.version = version
        entry.change = value == nil ? .delete : .set
    }

    private func entry(_ name: Bytes, in space: RecordSpace) -> Entry {
        guard space == .key, let entry = known(name) else { preconditionFailure("a command used an unchecked key") }
        return entry
    }

    private func known(_ key: Bytes) -> Entry? {
        if lastUsed?.key.bytes.equals(key) != true { lastUsed = entries[Name(bytes: key)] }
        return lastUsed
    }
}
