import KVOperations

/// A primary of the Redis that an export writes to. Its connection is never renewed, so a restart fails the export.
final class ExportServer {
    /// The estimated memory use, in bytes, at which a pipeline is sent.
    private static let pipelineBytes = 1 << 20
    /// A hash table that doubles allocates this many bytes for each entry at once.
    private static let rehashBytes = 16

    let address: SourceAddress
    private let connection: RedisConnection
    private var queued: [Command] = []
    /// An upper estimate of the memory that the queued commands need in the server.
    private var queuedBytes = 0
    /// The key that is being written, and the number of its items that are in a hash table so far.
    private var current: (key: [UInt8], itemCount: Int) = ([], 0)
    /// The number of items in the largest hash table that a queued command extends.
    private var maxItemCount = 0
    private var before = ServerInfo()

    init(_ address: SourceAddress) throws {
        self.address = address
        connection = try Self.naming(address) { RedisConnection(try Socket.open(address, timeoutSeconds: 30)) }
        // One of the passwords may be that of the sentinels. If none fits, the next command fails.
        for password in address.passwords {
            if (try? ask(command("AUTH") + [address.user, password].compactMap(\.self))) != nil { break }
        }
    }

    /// Sends one command, and throws if it fails.
    @discardableResult
    func ask(_ command: Command) throws -> Reply {
        try Self.naming(address) {
            let reply = try connection.ask([command])[0]
            if let error = reply.error { throw CommandFailure(error) }
            return reply
        }
    }

    func info() throws -> ServerInfo { ServerInfo(try ask(command("INFO"))) }

    /// Throws unless the server is a primary with free memory, and notes what `confirm` compares.
    func prepare() throws {
        before = try requirePrimary()
        try requireMemory(bytes: Self.pipelineBytes)
    }

    func anyKey(in database: Int, withPrefix prefix: [UInt8]) throws -> [UInt8]? {
        try ask(command("SELECT", "\(database)"))
        let pattern = prefix.flatMap { [UInt8(ascii: "\\"), $0] } + [UInt8(ascii: "*")]
        var cursor = "0"
        repeat {
            let page = try ask(command("SCAN", cursor, "COUNT", "1000", "MATCH") + [pattern]).elements
            guard page.count == 2 else { throw CommandFailure("\(address): its reply to SCAN is malformed") }
            if let key = page[1].elements.first { return key.bytes }
            cursor = page[0].text
        } while cursor != "0"
        return nil
    }

    /// Queues a command with at least one argument, and calls `flush` if the pipeline is full.
    func enqueue(_ command: Command) throws {
        queued.append(command)
        // An argument is stored in the query buffer, the database and the replication backlog, with some overhead.
        queuedBytes += command.reduce(0) { $0 + 4 * $1.count + 64 }
        if current.key != command[1] { current = (command[1], 0) }
        if !command[0].elementsEqual("RPUSH".utf8) {
            current.itemCount += (command.count - 2) / (command[0].elementsEqual("SADD".utf8) ? 1 : 2)
        }
        maxItemCount = max(maxItemCount, current.itemCount)
        if queuedBytes >= Self.pipelineBytes { try flush() }
    }

    /// Sends the queued commands as a pipeline. Throws if they could make the server evict keys, or if one fails.
    func flush() throws {
        if queued.isEmpty { return }
        try requireMemory(bytes: queuedBytes + maxItemCount * Self.rehashBytes)
        (queuedBytes, maxItemCount) = (0, 0)
        let commands = exchange(&queued, with: [])
        try Self.naming(address) {
            for case (let command, .error(let error)) in zip(commands, try connection.ask(commands)) {
                throw CommandFailure("key \(Quoting.excerpt(command[1])): \(error)")
            }
        }
    }

    /// Throws unless the server and its replicas have all that was sent.
    func confirm() throws {
        let replicaCount = before.number("connected_slaves")
        var secondsLeft = 60
        while replicaCount > 0, try ask(command("WAIT", "\(replicaCount)", "1000")).integer ?? 0 < replicaCount {
            secondsLeft -= 1
            if secondsLeft == 0 { throw CommandFailure("a replica of \(address) has not caught up in a minute") }
        }
        guard try requirePrimary()["evicted_keys"] == before["evicted_keys"] else {
            throw CommandFailure("\(address) has evicted keys, so it needs more memory")
        }
    }

    /// Throws if the server could evict keys to allocate `bytes`, and to grow its tables of keys and expiry times.
    private func requireMemory(bytes: Int) throws {
        let info = try info()
        let tableBytes = info.keyCounts.values.reduce(0) { $0 + $1.all + $1.expiring } * Self.rehashBytes
        if let risk = info.evictionRisk(ofUsing: bytes + tableBytes, to: "store the next batch of keys") {
            throw CommandFailure("\(address) \(risk): raise its maxmemory so that all exported keys fit")
        }
    }

    private func requirePrimary() throws -> ServerInfo {
        let info = try info()
        guard info.isPrimary else {
            throw CommandFailure("\(address) is not the primary: give the address of the current primary")
        }
        return info
    }

    private static func naming<Result>(_ address: SourceAddress, _ body: () throws -> Result) throws -> Result {
        do { return try body() } catch {
            throw CommandFailure("\(address): \(error)")
        }
    }
}
