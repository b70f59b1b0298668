internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire

/// The commands that iterate over all keys of a database. They read one page at a time with Scan requests to the node.
struct Scans {
    private typealias Page = (keys: [[UInt8]], cursor: UInt64)

    private static let pageBytes = 32 << 10
    /// The most pages that one SCAN reads. It may need several, because many pages of a sharded database are empty.
    private static let maxPagesPerScan = 32

    private let database: Database
    private var client: Client { database.client }

    init(_ database: Database) { self.database = database }

    // MARK: Reading

    func scan(_ arguments: Arguments) throws(ErrorReply) {
        guard let cursor = UInt64(arguments[1].word) else { throw ErrorReply("ERR invalid cursor") }
        guard cursor < 1 << 53 else { throw ErrorReply("LIMIT invalid cursor: no SCAN of ShardKV has returned it") }
        var pattern = Glob?.none
        var count = 10
        var type = String?.none
        var options = arguments.dropFirst(2)
        while let option = options.popFirst() {
            guard let value = options.popFirst() else { throw .syntax }
            switch option {
            case "match": pattern = try Self.glob(value)
            case "type": type = value.word.lowercased()
            case "count":
                guard let number = value.integer else { throw .notAnInteger }
                guard number > 0 else { throw .syntax }
                count = min(number, 10_000)
            default: throw .syntax
            }
        }
        let slots = slotsToScan(from: cursor)
        var found = [[UInt8]]()
        var pagesLeft = Self.maxPagesPerScan
        readKeys(matching: pattern, from: cursor, pageBytes: 64 * count) { page, readOn in
            found += slots.select(page.keys)
            client.lastScan = page.cursor == 0 ? nil : (page.cursor, slots)
            pagesLeft -= 1
            if page.cursor != 0, found.count < count, pagesLeft > 0 { return readOn() }
            filter(found, byType: type) {
                client.reply.array(2)
                client.reply.bulk(String(page.cursor))
                reply(with: $0)
            }
        }
    }

    /// A scan may repeat keys, but should miss none if slots move meanwhile. So it also keeps the slots with which it
    /// began. A node that has just lost all its slots lists every key, because their new masters may have been scanned.
    private func slotsToScan(from cursor: UInt64) -> SlotSet {
        let slots = client.port.listedSlots
        // In a pool, the connection's last SCAN may have been a part of another scan.
        if let last = client.lastScan, last.cursor == cursor { return last.slots.union(slots) }
        return slots.ranges.isEmpty ? .all : slots
    }

    func keys(matching pattern: Bytes) throws(ErrorReply) {
        let listing = KeyListing()
        let slots = client.port.listedSlots
        readKeys(matching: try Self.glob(pattern)) { page, readOn in
            listing.add(slots.select(page.keys))
            client.listedBytes = listing.heldBytes
            page.cursor == 0 ? client.reply(withArrayOf: listing.count, in: listing.pieces) : readOn()
        }
    }

    private static func glob(_ pattern: Bytes) throws(ErrorReply) -> Glob {
        guard let glob = Glob(pattern) else { throw ErrorReply(Glob.tooLong) }
        return glob
    }

    private func filter(_ keys: [[UInt8]], byType type: String?, then next: @escaping ([[UInt8]]) -> Void) {
        guard let type else { return next(keys) }
        var matching: [[UInt8]] = []
        database.forEach(keys) { key, done in
            database.run(Command("type", [key])) {
                if case .status(let name) = $0.next(), name.text == type { matching.append(key) }
                done()
            }
        } then: {
            next(matching)
        }
    }

    private func reply(with keys: [[UInt8]]) {
        client.reply.array(keys.count)
        keys.forEach(client.reply.bulk)
    }

    // MARK: Deleting

    func flush(_ arguments: Arguments, all: Bool) throws(ErrorReply) {
        try Self.checkMode(arguments.dropFirst())
        let numbers = all ? 0..<RedisPartition.databaseCount : client.database..<client.database + 1
        let command = all ? "FLUSHALL" : "FLUSHDB in database \(client.database)"
        if let number = client.port.host.protectedDatabases.first(where: numbers.contains) {
            audit(.denied, "\(command), because database \(number) is protected")
            throw ErrorReply(
                "LIMIT database \(number) is protected against flushes, so nothing was deleted: "
                    + "an operator can allow them with shardkv redis protect \(number) --off"
            )
        }
        if client.mayWrite(RecordSpace.aclPrefix(of: numbers.lowerBound)) {
            audit(.change, "ran \(command)")
        } else {
            audit(.denied, command)
        }
        flush(numbers)
    }

    private func audit(_ kind: AuditLog.Kind, _ text: String) {
        let name = client.grant.name.isEmpty ? "(none)" : client.grant.name
        let host = NodeAddress(parsing: client.listing.address)?.host ?? ""
        client.port.host.audit.note(.init(kind, name: name, host: host, text))
    }

    private func flush(_ numbers: Range<Int>) {
        guard let number = numbers.first else { return client.reply.ok() }
        database.select(number)
        readKeys { page, readOn in
            database.sum("del", over: page.keys) { _ in page.cursor == 0 ? flush(numbers.dropFirst()) : readOn() }
        }
    }

    func flushScripts(_ arguments: Arguments) throws(ErrorReply) {
        try Self.checkMode(arguments.dropFirst(2))
        let prefix = RecordSpace.script.prefix(in: RedisPartition(whole: database.number))
        if client.mayWrite(prefix) { audit(.change, "ran SCRIPT FLUSH in database \(database.number)") }
        readRecords(prefix, from: 0, pageBytes: Self.pageBytes) { page, readOn in
            database.forEach(page.keys) { key, done in
                database.send(DeleteRequest(key: key), writes: true) { _ in done() }
            } then: {
                client.port.scripts.removeAll()
                page.cursor == 0 ? client.reply.ok() : readOn()
            }
        }
    }

    private static func checkMode(_ options: Slice<Arguments>) throws(ErrorReply) {
        guard options.count <= 1, options.allSatisfy({ $0.spells("sync") || $0.spells("async") }) else { throw .syntax }
    }

    // MARK: Pages

    /// Calls `visit` with the first page of Redis keys, and with the next page whenever it calls `readOn`. The last
    /// page's cursor is 0.
    private func readKeys(
        matching pattern: Glob? = nil,
        from cursor: UInt64 = 0,
        pageBytes: Int = pageBytes,
        _ visit: @escaping (Page, _ readOn: @escaping () -> Void) -> Void
    ) {
        let whole = RedisPartition(whole: database.number)
        let host = client.port.host
        if !database.isSharded, host.isUnassigned(host.shard(of: whole.tag)) { return visit(([], 0)) {} }
        database.learnLayout {
            let wasSharded = database.isSharded
            let prefix: [UInt8] =
                wasSharded
                ? whole.tag.dropLast() + [UInt8(ascii: ".")]
                : RecordSpace.key.prefix(in: whole) + (pattern?.literalPrefix ?? [])
            readRecords(prefix, from: cursor, pageBytes: pageBytes) { page, readOn in
                let keys = page.keys.compactMap { record -> [UInt8]? in
                    guard let tag = record.withUnsafeBytes({ DatabaseTag(of: $0) }) else { return nil }
                    let rest = record[tag.count...]
                    return rest.starts(with: ":".utf8) ? Array(rest.dropFirst()) : nil
                }
                let matching = keys.filter { $0.withUnsafeBytes { pattern?.matches($0) ?? true } }
                if wasSharded { return visit((matching, page.cursor), readOn) }
                // If the database has become sharded meanwhile, its old records may be stale or gone.
                func goOn() {
                    guard database.isSharded else { return visit((matching, page.cursor), readOn) }
                    readKeys(matching: pattern, pageBytes: pageBytes, visit)
                }
                page.cursor == 0 ? database.learnLayout(then: goOn) : goOn()
            }
        }
    }

    /// Like `readKeys`, but yields the raw ShardKV keys with this prefix. An 8-byte page token makes the node return
    /// numeric cursors, which Redis clients need.
    private func readRecords(
        _ prefix: [UInt8],
        from cursor: UInt64,
        pageBytes: Int,
        _ visit: @escaping (Page, _ readOn: @escaping () -> Void) -> Void
    ) {
        let token = withUnsafeBytes(of: cursor.littleEndian) { [UInt8]($0) }
        var request = ScanRequest(prefix: prefix, pageToken: token, keysOnly: true, maxPageBytes: pageBytes)
        // `readKeys` checks the layout itself, and starts again after a cutover.
        request.anyLayout = true
        database.send(request) { page in
            let next = page.nextPageToken.reversed().reduce(0) { $0 << 8 | UInt64($1) }
            client.calls.continueInTurn {
                visit((page.items.map(\.key), next)) { readRecords(prefix, from: next, pageBytes: pageBytes, visit) }
            }
        }
    }
}
