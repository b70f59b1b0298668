internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire

/// The commands that iterate over all keys of a database. They read one page at a time with Scan requests to the node.
struct Scans {
    /// Gets a page, and calls `readOn` for the next one.
    private typealias Visitor = (KeyPage, _ readOn: @escaping () -> Void) -> Void

    /// The keys that a command asks for.
    private struct Filter {
        var pattern: Glob?
        /// The name of a type, which need not exist.
        var type: String?
        var slots = SlotSet.all

        var selector: KeyPage.Selector {
            let hasAllSlots = slots == .all
            let hasAllTypes = type == nil
            let wanted = type.flatMap(ValueType.named)
            return { [pattern, slots] record, value in
                guard let tag = DatabaseTag(of: record), tag.count < record.count,
                    record[tag.count] == UInt8(ascii: ":"), hasAllTypes || ValueType.split(value).type == wanted
                else { return nil }
                let key = record.part(tag.count + 1..<record.count)
                guard pattern?.matches(key) != false else { return nil }
                return hasAllSlots || slots.contains(HashSlot.of(key: key)) ? key : nil
            }
        }
    }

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
        var filter = Filter(slots: slotsToScan(from: cursor))
        var count = 10
        var options = arguments.dropFirst(2)
        while let option = options.popFirst() {
            guard let value = options.popFirst() else { throw .syntax }
            switch option {
            case "match": filter.pattern = try Self.glob(value)
            case "type": filter.type = value.word.lowercased()
            case "count":
                guard let number = value.integer else { throw .notAnInteger }
                guard number > 0 else { throw .syntax }
                count = min(number, 10_000)
            default: throw .syntax
            }
        }
        var found = EncodedKeys()
        var pagesLeft = Self.maxPagesPerScan
        readKeys(filter, from: cursor, pageBytes: 64 * count) { [slots = filter.slots] page, readOn in
            found.append(page.keys)
            client.lastScan = page.cursor == 0 ? nil : (page.cursor, slots)
            pagesLeft -= 1
            if page.cursor != 0, found.count < count, pagesLeft > 0 { return readOn() }
            client.reply.array(2)
            client.reply.bulk(String(page.cursor))
            client.reply.array(found.count)
            found.bytes.withUnsafeBytes(client.replies.append)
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
        readKeys(Filter(pattern: try Self.glob(pattern), slots: client.port.listedSlots)) { page, readOn in
            listing.add(page)
            client.listedBytes = listing.heldBytes
            if page.cursor == 0 { reply(with: listing) } else { readOn() }
        }
    }

    private func reply(with listing: KeyListing) {
        guard listing.checkNextPage() else { return client.reply(withArrayOf: listing.count, in: listing.pieces) }
        client.listedBytes = listing.heldBytes
        client.calls.continueInTurn { reply(with: listing) }
    }

    private static func glob(_ pattern: Bytes) throws(ErrorReply) -> Glob {
        guard let glob = Glob(pattern) else { throw ErrorReply(Glob.tooLong) }
        return glob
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
            database.sum("del", over: page.keys.decoded) { _ in
                page.cursor == 0 ? flush(numbers.dropFirst()) : readOn()
            }
        }
    }

    func flushScripts(_ arguments: Arguments) throws(ErrorReply) {
        try Self.checkMode(arguments.dropFirst(2))
        let prefix = RecordSpace.script.prefix(in: RedisPartition(whole: database.number))
        if client.mayWrite(prefix) { audit(.change, "ran SCRIPT FLUSH in database \(database.number)") }
        let request = ScanRequest(prefix: prefix, keysOnly: true, maxPageBytes: Self.pageBytes, anyLayout: true)
        readRecords(request, from: 0, selecting: { record, _ in record }) { page, readOn in
            database.forEach(page.keys.decoded) { key, done in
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
        _ filter: Filter = Filter(),
        from cursor: UInt64 = 0,
        pageBytes: Int = pageBytes,
        _ visit: @escaping Visitor
    ) {
        let whole = RedisPartition(whole: database.number)
        let host = client.port.host
        if !database.isSharded, host.isUnassigned(host.shard(of: whole.tag)) { return visit(KeyPage()) {} }
        database.learnLayout {
            let wasSharded = database.isSharded
            let request = request(for: filter, pageBytes: pageBytes)
            readRecords(request, from: cursor, selecting: filter.selector) { page, readOn in
                if wasSharded { return visit(page, readOn) }
                // If the database has become sharded meanwhile, its old records may be stale or gone.
                func goOn() {
                    guard database.isSharded else { return visit(page, readOn) }
                    readKeys(filter, pageBytes: pageBytes) { page, readOn in
                        var page = page
                        page.mayRepeat = true
                        visit(page, readOn)
                    }
                }
                page.cursor == 0 ? database.learnLayout(then: goOn) : goOn()
            }
        }
    }

    /// Asks for the records in the database's current layout that may pass the filter.
    private func request(for filter: Filter, pageBytes: Int) -> ScanRequest {
        // `readKeys` checks the layout itself, and starts again after a cutover.
        var request = ScanRequest(keysOnly: true, maxPageBytes: pageBytes, anyLayout: true)
        if let type = filter.type, ValueType.named(type) != nil {
            request.keysOnly = false
            request.redisType = type
        }
        let namePrefix = filter.pattern?.literalPrefix ?? []
        if database.isSharded {
            request.prefix = DatabaseTag.slotPrefix(of: database.number)
            request.namePrefix = namePrefix
        } else {
            request.prefix = RecordSpace.key.prefix(in: RedisPartition(whole: database.number)) + namePrefix
        }
        return request
    }

    /// Like `readKeys`, but for any records.
    private func readRecords(
        _ request: ScanRequest,
        from cursor: UInt64,
        selecting select: @escaping KeyPage.Selector,
        _ visit: @escaping Visitor
    ) {
        database.send(KeyPage.Request(request, from: cursor)) { response in
            client.calls.continueInTurn {
                guard let page = KeyPage(response, select: select) else {
                    return database.fail(ErrorReply("ERR a page of the scan is malformed"))
                }
                visit(page) { [cursor = page.cursor] in readRecords(request, from: cursor, selecting: select, visit) }
            }
        }
    }
}
