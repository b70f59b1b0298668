internal import KVCore
internal import KVHistory
internal import KVOperations
internal import KVWire
internal import ShardKV

/// A key of a `RepairHistory`: a native one, or a string or a large hash in a Redis database.
struct RepairKey {
    struct State: Equatable {
        let value: String?
        let version: Version
    }

    let record: [UInt8]
    let isHash: Bool

    var name: String { Quoting.excerpt(record: record) }

    /// Writes the value, or for a hash some fields with it. With nil it deletes the key.
    func write(_ value: String?, field: Int, ttl: Duration? = nil, _ session: SimulatedSession) async throws {
        guard let value else {
            return _ = try await session.write(DeleteRequest(key: record), timeout: session.timeouts.plain)
        }
        guard isHash else { return _ = try await session.set(record, Array(value.utf8), ttl: ttl, ifAbsent: false) }
        let fields = try await session.hasValue(record) ? [field] : Array(0..<12)
        _ = try await run("HSET", fields.flatMap { ["field-number-\($0)", value] }, session)
    }

    func read(_ session: SimulatedSession) async throws -> State {
        let found = try await session.get(record)
        guard found.wasFound else { return State(value: nil, version: .none) }
        guard isHash else { return State(value: String(decoding: found.value, as: UTF8.self), version: found.version) }
        let values = try await run("HMGET", (0..<12).map { "field-number-\($0)" }, session)
        return State(value: values.joined(separator: ","), version: found.version)
    }

    private func run(_ command: String, _ words: [String], _ session: SimulatedSession) async throws -> [String] {
        let key = RedisKey(record: record)!
        let line = RedisKey.command(command, key.name) + words.map { Array($0.utf8) }
        let replies = try await key.run([line], readOnly: command == "HMGET") { request throws(ShardKVError) in
            try await session.write(request, timeout: session.timeouts.plain)
        }
        return replies.map { String(decoding: $0, as: UTF8.self) }
    }
}
