import KVRedisCommands
import KVRedisKeys
import KVWire

/// The server's side of one script: it lends records to the worker, and applies the result.
///
/// The worker is untrusted, because a script may have compromised it. It receives only the records that the script's
/// caller may read, and its whole result is validated before the first write.
struct ScriptExchange {
    /// The records named in KEYS are sent along with the script until the request reaches this size. The worker
    /// requests the remaining records on demand.
    private static var prefetchBytes: Int { 256 << 10 }
    /// The most bytes of a root and of the pages that are sent along with it.
    private static var edgeBytes: Int { 24 << 10 }
    /// The most pages that one message lends, as far as they fit into `prefetchBytes`.
    private static var maxPages: Int { 128 }
    /// The most writes that one script may make, which bounds the time to apply them.
    private static var maxChanges: Int { 1 << 16 }

    let call: ScriptCall
    let keyspace: any Keyspace
    let reply: ReplyWriter
    let channel: Channel

    /// Runs the script in the worker. If this throws or returns a limit, neither a record nor a reply has been written.
    func run() throws(ExchangeFailure) -> ExceededLimit? {
        try writeRequest()
        var limit: ExceededLimit?
        while try !handle(channel.exchange(), limit: &limit) {}
        return limit
    }

    /// Handles a message from the worker. Returns true if the script has ended, or false after preparing the source or
    /// record that the worker asked for.
    private func handle(_ message: consuming MessageReader, limit: inout ExceededLimit?) throws(ExchangeFailure) -> Bool
    {
        switch try message.kind() {
        case .needSource:
            try requireRoom(for: call.source.count)
            channel.begin(.source).add(call.source)
        case .needRecord:
            let (key, writing) = try (CopiedBytes(message.bytes()), message.flag())
            defer { extendLifetime(key) }
            try answer(key.bytes, writing: writing)
        case .needTreeRecord:
            var names = [try CopiedBytes(message.bytes())]
            while !message.isAtEnd, names.count < Self.maxPages { names.append(try CopiedBytes(message.bytes())) }
            defer { extendLifetime(names) }
            try answer(treeRecord: names[0].bytes, others: names.dropFirst().map(\.bytes))
        case .needSubscribers:
            let name = try CopiedBytes(message.bytes())
            defer { extendLifetime(name) }
            if let obstacle = obstacle(to: name.bytes, writing: true) {
                channel.begin(.obstacle).add(Int(obstacle.rawValue))
            } else {
                channel.begin(.subscribers).add(keyspace.subscriberCount(of: name.bytes))
            }
        case .result:
            let result = try message.bytes()
            try check(reply: result)
            try check(changes: copy message)
            var publisher = Publisher()
            while !message.isAtEnd { apply(try message.change(), &publisher) }
            reply.output.append(result)
            return true
        case .limit:
            let name = try message.bytes()
            guard let kind = ExceededLimit.Kind.allCases.first(where: { $0.rawValue.utf8.elementsEqual(name) }) else {
                throw .violation
            }
            limit = ExceededLimit(kind, try message.number())
            return true
        default: throw .violation
        }
        return false
    }

    private func writeRequest() throws(ExchangeFailure) {
        try requireRoom(for: call.keys.reduce(0) { $0 + $1.count } + call.arguments.reduce(0) { $0 + $1.count })
        let request = channel.begin(.run)
        request.add(call.sha)
        request.add(reply.resp3)
        request.add(call.isReadOnly)
        request.add(keyspace.wantsEvents)
        request.add(call.startMicroseconds)
        request.add(Int(keyspace.now))
        request.add(Int(truncatingIfNeeded: keyspace.version))
        request.add(keyspace.maxValueBytes)
        request.add(call.shape.smallBytes)
        request.add(call.shape.pageBytes)
        request.add(call.keys)
        request.add(call.arguments)
        for key in call.keys where obstacle(to: key, writing: !call.isReadOnly) == nil {
            let record = keyspace.find(key, in: .key)
            guard request.output.count + (record?.value.count ?? 0) <= Self.prefetchBytes else { break }
            request.add(key)
            request.add(!call.isReadOnly)
            request.add(record)
        }
    }

    private func answer(_ key: Bytes, writing: Bool) throws(ExchangeFailure) {
        if let obstacle = obstacle(to: key, writing: writing) {
            return channel.begin(.obstacle).add(Int(obstacle.rawValue))
        }
        let record = keyspace.find(key, in: .key)
        try requireRoom(for: record?.value.count ?? 0)
        let answer = channel.begin(.record)
        answer.add(key)
        answer.add(writing)
        answer.add(record)
    }

    /// The records of a large collection look absent unless the script may read the key that their root names.
    private func answer(treeRecord name: Bytes, others: [Bytes]) throws(ExchangeFailure) {
        guard let id = TreeID(recordName: name) else { throw .violation }
        guard let root = root(of: id).flatMap(TreeRoot.init(decoding:)), isAllowed(root, writing: false) else {
            return channel.begin(.treeRecord).add(KeyspaceRecord?.none)
        }
        let record = keyspace.find(name, in: .tree)
        try requireRoom(for: record?.value.count ?? 0)
        let answer = channel.begin(.treeRecord)
        answer.add(record)
        for other in others {
            guard TreeID(recordName: other) == id else { throw .violation }
            guard let page = keyspace.find(other, in: .tree),
                answer.output.count + page.value.count <= Self.prefetchBytes
            else { break }
            answer.add(other)
            answer.add(page)
        }
        guard name.elementsEqual(id.rootName) else { return }
        // Each of these pages would otherwise cost a round trip.
        root.visitEdges(of: id) { name in
            guard let page = keyspace.find(name, in: .tree), answer.output.count + page.value.count <= Self.edgeBytes
            else { return nil }
            answer.add(name)
            answer.add(page)
            return page.value
        }
    }

    private func root(of id: TreeID) -> Bytes? { id.rootName.withUnsafeBytes { keyspace.find($0, in: .tree)?.value } }

    private func ownerIsAllowed(inRoot root: Bytes, writing: Bool) -> Bool {
        TreeRoot(decoding: root).map { isAllowed($0, writing: writing) } ?? false
    }

    private func isAllowed(_ root: TreeRoot, writing: Bool) -> Bool {
        root.owner.withUnsafeBytes { obstacle(to: $0, writing: writing) == nil }
    }

    /// Refuses a large field before it is copied.
    private func requireRoom(for bytes: Int) throws(ExchangeFailure) {
        guard bytes <= channel.maxMessageBytes else { throw .tooLarge }
    }

    /// Returns why the script may not access the key, or nil if it may. Writing also needs the permission to read,
    /// because the worker receives each record before it writes it.
    private func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle? {
        if let obstacle = keyspace.obstacle(to: key, writing: false) { return obstacle }
        guard writing else { return nil }
        return call.isReadOnly ? .readOnly : keyspace.obstacle(to: key, writing: true)
    }

    /// Checks that the bytes are exactly one RESP reply. Otherwise the client would pair later replies with the wrong
    /// commands.
    private func check(reply bytes: Bytes) throws(ExchangeFailure) {
        var reader = ReplyReader(bytes)
        guard reader.skip() != nil, reader.isAtEnd else { throw .violation }
    }

    private func check(changes: consuming MessageReader) throws(ExchangeFailure) {
        var count = 0
        var eventCount = 0
        // The large collections that the script changes, and whether it writes their roots.
        var trees: [TreeID: Bool] = [:]
        while !changes.isAtEnd {
            let change = try changes.change()
            if change.kind == .event { eventCount += 1 } else { count += 1 }
            guard count <= Self.maxChanges, eventCount <= 2 * Self.maxChanges,
                change.value.count <= keyspace.maxValueBytes
            else { throw .tooLarge }
            if change.kind == .setTreeRecord || change.kind == .deleteTreeRecord {
                guard let id = TreeID(recordName: change.key) else { throw .violation }
                let isRoot = change.key.elementsEqual(id.rootName)
                guard !isRoot || change.kind == .setTreeRecord && ownerIsAllowed(inRoot: change.value, writing: true)
                else { throw .violation }
                trees[id] = isRoot || trees[id] == true
                continue
            }
            guard obstacle(to: change.key, writing: true) == nil,
                change.expiresAt == 0 || change.expiresAt > keyspace.now
            else { throw .violation }
        }
        for (id, writesRoot) in trees {
            let isAllowed = root(of: id).map { ownerIsAllowed(inRoot: $0, writing: true) }
            guard isAllowed ?? (writesRoot && id.version == keyspace.version) else { throw .violation }
        }
    }

    private func apply(_ change: Change, _ publisher: inout Publisher) {
        switch change.kind {
        case .set: keyspace.set(change.key, in: .key, to: change.value, expiresAt: change.expiresAt)
        case .publish: publisher.publish(change.value, on: change.key, in: keyspace)
        case .event: if let event = KeyEvent(name: change.value) { keyspace.note(event, of: change.key) }
        case .setTreeRecord: keyspace.set(change.key, in: .tree, to: change.value, expiresAt: 0)
        case .deleteTreeRecord: keyspace.delete(change.key, in: .tree)
        case .expire where keyspace.find(change.key, in: .key) == nil: break
        case .expire: keyspace.expire(change.key, in: .key, at: change.expiresAt)
        case .delete:
            // The script may have created the key itself. A WATCH must see that too, so it needs a tombstone.
            if keyspace.find(change.key, in: .key) == nil {
                keyspace.set(change.key, in: .key, to: .empty, expiresAt: 0)
            }
            keyspace.delete(change.key, in: .key)
        }
    }
}

/// Bytes at a fixed address, which are freed with this object.
final class CopiedBytes {
    let bytes: Bytes

    init(_ original: Bytes) {
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: original.count, alignment: 1)
        copy.copyMemory(from: original)
        bytes = Bytes(copy)
    }

    deinit { bytes.deallocate() }
}
