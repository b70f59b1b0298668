import KVCore
import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVWire
import ShardKV

/// Restores a large Redis collection, which is too large for one write.
///
/// It fills a temporary key with Redis commands, and then renames that. So the collection gets new pages, which cannot
/// mix with those of a later state, and it appears at once. If the restore is interrupted, the temporary key expires.
struct CollectionRestore {
    private static let temporarySeconds = "300"

    let key: RedisKey
    /// The collection in the form of one record.
    let value: [UInt8]
    let session: any TransferSession
    let transfer: Transfer

    /// - Parameters:
    ///   - version: the version that the key must still have at the end, `.none` if it must be absent, or nil for any.
    ///   - remainingMilliseconds: returns the TTL at the end, or nil if the collection never expires.
    /// - Returns: false if the key has another version.
    func run(replacing version: Version?, remainingMilliseconds: () -> UInt64?) async throws -> Bool {
        let temporary = temporaryName()
        do {
            try await fill(temporary)
            let replies = try await transfer.waitingForMemory {
                // A database's slack does not apply to a key without a TTL.
                var commands = [RedisKey.command("PERSIST", temporary)]
                if let milliseconds = remainingMilliseconds() {
                    commands.append(RedisKey.command("PEXPIRE", temporary, "\(max(milliseconds, 1))"))
                }
                commands.append(RedisKey.command("RENAME", temporary) + [key.name])
                return try await send(commands, ifKeyHas: version)
            }
            if !replies.isEmpty { return true }
            _ = try await send([RedisKey.command("DEL", temporary)])
            return false
        } catch {
            _ = try? await send([RedisKey.command("DEL", temporary)])
            throw error
        }
    }

    private func fill(_ temporary: [UInt8]) async throws {
        var insertion = RedisKey.Command()
        var wordsPerItem = 1
        value.withUnsafeBytes { value in
            guard let collection = StoredCollection(decoding: value) else { return }
            if collection.type == .hash || collection.type == .zset { wordsPerItem = 2 }
            RedisKey.insertions(of: collection, at: temporary) { insertion += $0.dropFirst(insertion.isEmpty ? 0 : 2) }
        }
        try await BatchWriter.send(insertion.dropFirst(2), wordsPerItem: wordsPerItem) { words in
            try await insert(Array(insertion.prefix(2) + words), into: temporary, isFirst: words.startIndex == 2)
        }
    }

    private func insert(_ insertion: RedisKey.Command, into temporary: [UInt8], isFirst: Bool)
        async throws(CommandFailure)
    {
        let renewal = RedisKey.command("EXPIRE", temporary, Self.temporarySeconds)
        // The first renewal tells whether the earlier items are still there.
        let replies = try await transfer.waitingForMemory { try await send([renewal, insertion, renewal]) }
        guard replies.first == Array((isFirst ? "0" : "1").utf8) else {
            var failure = CommandFailure("the temporary key \(Quoting.excerpt(temporary)) was deleted or expired")
            failure.isTransient = true
            throw failure
        }
    }

    /// - Returns: the replies, of which there are none if the key lacks the version.
    private func send(_ commands: [RedisKey.Command], ifKeyHas version: Version? = nil) async throws(CommandFailure)
        -> [[UInt8]]
    {
        try await key.run(commands) { request throws(ShardKVError) in
            var request = request
            if let version { request.watched = [.init(key: key.name, version: version)] }
            return try await session.write(request, timeout: session.timeouts.read)
        }
    }

    /// A name that begins as the key does, so that a token for the key can write it, and that has the key's hash slot.
    private func temporaryName() -> [UInt8] {
        let start = Array(key.name.prefix(1024)) + ":restoring:".utf8
        let slot = key.name.withUnsafeBytes(HashSlot.of(key:))
        let canBeTag = (1...128).contains(key.name.count) && !key.name.contains { "{}".utf8.contains($0) }
        let tag: [UInt8] = canBeTag ? [UInt8(ascii: "{")] + key.name + [UInt8(ascii: "}")] : []
        // With a hash tag, any number gives the right slot. Otherwise one in 16,384 does.
        for _ in 0..<1_000_000 {
            let name = start + Array(String(transfer.random(0 ... .max), radix: 16).utf8) + tag
            if !key.partition.isSharded || name.withUnsafeBytes(HashSlot.of(key:)) == slot { return name }
        }
        return start
    }
}
