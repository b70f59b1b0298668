import KVOperations

/// One connection to a server of the source. It never reconnects, so all its replies come from one process.
final class SourceServer {
    /// The codes of the errors that pass by themselves.
    private static let passingErrors: Set<Substring> = [
        "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "MASTERDOWN", "REDIRECT", "LOADING", "BUSY",
    ]

    /// How messages call the server.
    let name: String
    /// As of the last `refresh`.
    private(set) var info = ServerInfo()
    private var connection: RedisConnection?
    private var selected = 0

    init(_ socket: Socket, name: String) {
        self.name = name
        connection = RedisConnection(socket)
    }

    /// Connects, logs in, and reads `info`.
    convenience init(_ address: SourceAddress, timeoutSeconds: Int = 10) throws {
        let name = "\(address.role) \(address)"
        let socket: Socket
        do { socket = try Socket.open(address, timeoutSeconds: timeoutSeconds) } catch {
            throw Interruption("\(name): \(error)")
        }
        self.init(socket, name: name)
        var refusal = String?.none
        for password in address.passwords {
            refusal = try ask(command("AUTH") + [address.user, password].compactMap(\.self)).error
            if refusal == nil { break }
        }
        // Often only the sentinels need a password, or only their servers.
        do { try refresh() } catch {
            throw refusal.map { CommandFailure("\(name): AUTH: \($0)") } ?? error
        }
        if let refusal, refusal.hasPrefix("WRONGPASS"), !info.isSentinel {
            throw CommandFailure("\(name): AUTH: \(refusal)")
        }
    }

    @discardableResult
    func refresh() throws -> ServerInfo {
        // Redis 6 takes only one section at a time.
        info = ServerInfo(
            try require(["server", "replication", "commandstats", "keyspace", "memory"].map { command("INFO", $0) })
        )
        return info
    }

    /// The reply may be an error.
    func ask(_ command: Command) throws -> Reply { try use { try $0.ask([command])[0] } }

    @discardableResult
    func require(_ command: Command) throws -> Reply { try require([command])[0] }

    func read(_ commands: [Command], in database: Int) throws -> [Reply] {
        if database != selected {
            try require(command("SELECT", "\(database)"))
            selected = database
        }
        return try require(commands)
    }

    /// Sends a pipeline to the database of the last `read`. The replies may be errors.
    func ask(all commands: [Command]) throws -> [Reply] { try use { try $0.ask(commands) } }

    /// Returns the next message of a subscription.
    func receive() throws -> Reply { try use { try $0.receive() } }

    /// Only WRONGTYPE is an expected error. Any other one must not make a key look absent.
    private func require(_ commands: [Command]) throws -> [Reply] {
        let replies = try ask(all: commands)
        for case (let command, .error(let text)) in zip(commands, replies) where !text.hasPrefix("WRONGTYPE") {
            let message = "\(name): \(String(decoding: command[0], as: UTF8.self)): \(text)"
            if Self.passingErrors.contains(text.prefix { $0 != " " }) { throw Interruption(message) }
            throw CommandFailure(message + (text.hasPrefix("NOAUTH") ? " Set REDISCLI_AUTH to its password." : ""))
        }
        return replies
    }

    private func use<Result>(_ body: (RedisConnection) throws -> Result) throws -> Result {
        guard let connection else { throw Interruption("\(name): the connection was lost") }
        do { return try body(connection) } catch {
            self.connection = nil
            throw Interruption("\(name): \(error)")
        }
    }
}
