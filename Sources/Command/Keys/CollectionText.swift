import KVOperations
import KVRedisCommands
import KVRedisKeys
import ShardKV

/// Formats Redis hashes, sets, lists and sorted sets as text.
enum CollectionText {
    /// The words of one line.
    private typealias Item = [[UInt8]]

    /// Returns a heading followed by one line per item, or nil if the record is not a collection in a Redis database.
    static func lines(
        key: [UInt8],
        value: [UInt8],
        _ client: ShardKVClient,
        timeout: Duration
    ) async throws(CommandFailure) -> [UInt8]? {
        guard let key = RedisKey(record: key) else { return nil }
        let (type, isLarge) = value.withUnsafeBytes { (ValueType.split($0).type, TreeID(head: $0) != nil) }
        let found = isLarge ? try await items(of: key, type, client, timeout) : value.withUnsafeBytes(items(inRecord:))
        guard let found else { return nil }
        return Array("(\(type) of \(found.count))\n".utf8) + found.flatMap { Quoting.line($0.map(Quoting.reply)) }
    }

    private static func items(inRecord value: Bytes) -> [Item]? {
        guard let collection = StoredCollection(decoding: value) else { return nil }
        return collection.items.map { item in
            var words = [Array(item.name)]
            if collection.type == .hash { words.append(Array(item.value)) }
            if collection.type == .zset { words.append(Array(item.score.redisText.utf8)) }
            return words
        }
    }

    /// Reads a large collection part by part, so changes meanwhile may or may not appear.
    private static func items(
        of key: RedisKey,
        _ type: ValueType,
        _ client: ShardKVClient,
        _ timeout: Duration
    ) async throws(CommandFailure) -> [Item]? {
        let width = type == .hash || type == .zset ? 2 : 1
        var items = [Item]()
        var cursor = "0"
        var count = 4096
        while true {
            let first = "\(items.count)"
            let last = "\(items.count + count - 1)"
            let command =
                switch type {
                case .list: RedisKey.command("LRANGE", key.name, first, last)
                case .zset: RedisKey.command("ZRANGE", key.name, first, last, "WITHSCORES")
                default: RedisKey.command(type == .hash ? "HSCAN" : "SSCAN", key.name, cursor, "COUNT", "\(count)")
                }
            var words: ArraySlice<[UInt8]>
            do { words = try await key.run([command], readOnly: true, by: client, timeout: timeout)[...] } catch {
                // The items may be too large for a reply.
                guard count > 1, !error.isTransient else { throw error }
                count /= 8
                continue
            }
            let isScan = type == .hash || type == .set
            if isScan { cursor = String(decoding: words.popFirst() ?? Array("0".utf8), as: UTF8.self) }
            items += stride(from: words.startIndex, to: words.endIndex, by: width).map {
                Array(words[$0...].prefix(width))
            }
            if isScan ? cursor == "0" : words.count < width * count { return items }
        }
    }
}
