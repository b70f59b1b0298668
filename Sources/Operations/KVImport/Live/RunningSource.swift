import KVOperations

/// A point in a Redis server's replication stream.
struct StreamPosition {
    /// Identifies the stream. A restart of the source begins another one.
    let stream: String
    let offset: Int

    func includes(_ other: StreamPosition) -> Bool { stream == other.stream && offset >= other.offset }
}

/// The import's own connection to its source. It sends only commands that read: AUTH, INFO, TIME and FUNCTION LIST.
final class RunningSource {
    let address: SourceAddress
    private var connection: RedisConnection?

    /// Throws if the source cannot be reached, or is not fit for an import.
    init(_ address: SourceAddress) throws {
        self.address = address
        _ = try position()
        try use { connection in
            if try connection.require(command("INFO", "cluster")).fields["cluster_enabled"] == "1" {
                throw CommandFailure("it is a node of a Redis Cluster, which has only a part of the keys")
            }
            try Self.checkClock(connection)
        }
    }

    /// Whether the source has functions, which the Redis port cannot run.
    var hasFunctions: Bool { (try? use { try $0.require(command("FUNCTION", "LIST")) })?.elements.isEmpty == false }

    /// The position after all writes that the source has executed.
    func position() throws -> StreamPosition {
        try use { connection in
            let fields = try connection.require(command("INFO", "replication")).fields
            guard fields["role"] == "master", let stream = fields["master_replid"],
                let offset = fields["master_repl_offset"].flatMap({ Int($0) })
            else { throw CommandFailure("it is not a primary, so it may lack writes: import from its primary") }
            return StreamPosition(stream: stream, offset: offset)
        }
    }

    /// Expiry times are absolute, so a replica whose clock is ahead would hide keys that are alive at the source.
    private static func checkClock(_ connection: RedisConnection) throws {
        let before = Int(CalendarTime.now.milliseconds)
        let time = try connection.require(command("TIME")).elements.compactMap { Int($0.text) }
        guard time.count == 2 else { throw CommandFailure("its reply to TIME is malformed") }
        let milliseconds = time[0] * 1000 + time[1] / 1000
        let difference = max(before - milliseconds, milliseconds - Int(CalendarTime.now.milliseconds))
        guard difference > 500 else { return }
        throw CommandFailure(
            "its clock differs from this host's by \(difference) ms, which would change the TTLs: correct the clocks"
        )
    }

    private func use<Result>(_ body: (RedisConnection) throws -> Result) throws -> Result {
        do {
            let connection = try self.connection ?? connect()
            self.connection = connection
            return try body(connection)
        } catch {
            connection = nil
            let message = "\(error)"
            let advice = message.contains("NOAUTH") ? " Set REDISCLI_AUTH to its password." : ""
            throw CommandFailure("the source \(address): \(message)\(advice)")
        }
    }

    private func connect() throws -> RedisConnection {
        let connection = RedisConnection(try Socket(to: address))
        if let password = address.password {
            try connection.require(command("AUTH") + [address.user, password].compactMap(\.self))
        }
        return connection
    }
}
