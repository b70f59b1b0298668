import KVOperations

/// A primary of the Redis that an export writes to. Its connection is never renewed, so a restart fails the export.
final class ExportServer {
    let address: SourceAddress
    private let connection: RedisConnection
    private var queued: [Command] = []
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

    /// Throws unless the server is a primary, and notes what `confirm` compares.
    func prepare() throws { before = try requirePrimary() }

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

    func enqueue(_ command: Command) { queued.append(command) }

    /// Sends the queued commands as a pipeline, and throws if one fails.
    func flush() throws {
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

    private func requirePrimary() throws -> ServerInfo {
        let info = try info()
        guard info.isPrimary else { throw CommandFailure("\(address) is not the primary: name the present one") }
        return info
    }

    private static func naming<Result>(_ address: SourceAddress, _ body: () throws -> Result) throws -> Result {
        do { return try body() } catch {
            throw CommandFailure("\(address): \(error)")
        }
    }
}
