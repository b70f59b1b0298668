import KVOperations
import KVRedis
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
    let timeout: Duration
    let random: (ClosedRange<Int>) -> Int

    /// - Parameter remainingMilliseconds: returns the TTL at the end, or nil if the collection never expires.
    /// - Returns: false if `ifAbsent` is set, and the key has a value.
    func run(ifAbsent: Bool, remainingMilliseconds: () -> UInt64?) async throws(CommandFailure) -> Bool {
        let temporary = temporaryName()
        do throws(CommandFailure) {
            try await fill(temporary)
            let expiry = remainingMilliseconds().map { RedisKey.command("PEXPIRE", temporary, "\(max($0, 1))") }
            let rename = RedisKey.command(ifAbsent ? "RENAMENX" : "RENAME", temporary) + [key.name]
            let replies = try await send([
                expiry ?? RedisKey.command("PERSIST", temporary), rename, RedisKey.command("DEL", temporary),
            ])
            return replies.last == Array("0".utf8)
        } catch {
            _ = try? await send([RedisKey.command("DEL", temporary)])
            throw error
        }
    }

    /// How many pages an insertion writes depends on the collection, and the limit on the cluster's settings. So the
    /// insertions become smaller whenever one is refused.
    private func fill(_ temporary: [UInt8]) async throws(CommandFailure) {
        var insertions = [RedisKey.Command]()
        var wordsPerItem = 1
        value.withUnsafeBytes { value in
            guard let collection = StoredCollection(decoding: value) else { return }
            if collection.type == .hash || collection.type == .zset { wordsPerItem = 2 }
            RedisKey.insertions(of: collection, at: temporary) { insertions.append($0) }
        }
        var maxWords = Int.max
        var isFirst = true
        for insertion in insertions {
            var rest = insertion.dropFirst(2)
            while case let words = rest.prefix(maxWords), !words.isEmpty {
                do throws(CommandFailure) {
                    try await insert(Array(insertion.prefix(2) + words), into: temporary, isFirst: isFirst)
                    rest = rest.dropFirst(words.count)
                    isFirst = false
                } catch {
                    guard error.isTooLarge, words.count > wordsPerItem else { throw error }
                    maxWords = words.count / wordsPerItem / 2 * wordsPerItem
                }
            }
        }
    }

    private func insert(_ insertion: RedisKey.Command, into temporary: [UInt8], isFirst: Bool)
        async throws(CommandFailure)
    {
        let renewal = RedisKey.command("EXPIRE", temporary, Self.temporarySeconds)
        // The first renewal tells whether the earlier items are still there.
        guard try await send([renewal, insertion, renewal]).first == Array((isFirst ? "0" : "1").utf8) else {
            var failure = CommandFailure("the temporary key \(Quoting.excerpt(temporary)) was deleted or expired")
            failure.isTransient = true
            throw failure
        }
    }

    private func send(_ commands: [RedisKey.Command]) async throws(CommandFailure) -> [[UInt8]] {
        try await key.run(commands) { request throws(ShardKVError) in try await session.write(request, timeout: timeout)
        }
    }

    /// A name that begins as the key does, so that a token for the key can write it, and that has the key's hash slot.
    private func temporaryName() -> [UInt8] {
        let start = Array(key.name.prefix(1024)) + ":restoring:".utf8
        // If the start has a hash tag, any ending has the right slot. Otherwise one in 16,384 has.
        for _ in 0..<1_000_000 {
            let name = start + String(random(0 ... .max), radix: 16).utf8
            if key.partition.slot.map({ name.withUnsafeBytes(HashSlot.of(key:)) == $0 }) ?? true { return name }
        }
        return start
    }
}
