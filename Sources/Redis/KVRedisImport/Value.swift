import KVOperations
import KVRedisCommands

/// The name of a key or an item. It hashes its bytes at once, instead of one by one.
struct Name: Hashable {
    let bytes: [UInt8]

    func hash(into hasher: inout Hasher) { bytes.withUnsafeBytes { hasher.combine(bytes: $0) } }
}

/// The whole value of a Redis key, with its expiry time.
struct Value: Sendable {
    /// A command for one key, whose items may be spread over several commands.
    struct Edit: Sendable {
        let name: String
        var words: [[UInt8]] = []
        var wordsPerItem = 1
    }

    /// The types by their names in the reply to TYPE.
    static let types = Dictionary(
        uniqueKeysWithValues: [ValueType.string, .hash, .set, .list, .zset].map { (Array("\($0)".utf8), $0) }
    )

    let type: ValueType
    /// The string, or the items. Each field of a hash is followed by its value, and each member of a sorted set by its
    /// score.
    let words: [[UInt8]]
    let bytes: Int
    /// In milliseconds since 1970, or nil if the value never expires.
    let deadline: Int?

    /// The commands whose two replies make a value.
    static func reads(of type: ValueType, at key: [UInt8]) -> [Command] {
        let read =
            switch type {
            case .string: RedisKey.command("GET", key)
            case .hash: RedisKey.command("HGETALL", key)
            case .set: RedisKey.command("SMEMBERS", key)
            case .list: RedisKey.command("LRANGE", key, "0", "-1")
            case .zset: RedisKey.command("ZRANGE", key, "0", "-1", "WITHSCORES")
            }
        return [read, RedisKey.command("PEXPIRETIME", key)]
    }

    /// Returns nil if the key has no value of this type.
    init?(_ type: ValueType, content: Reply, expiry: Reply) {
        var words = if case .string(let bytes) = content { [bytes] } else { content.elements.map(\.bytes) }
        guard !words.isEmpty, let deadline = expiry.integer, deadline != -2 else { return nil }
        // Servers print a score in different ways, and do not agree on the sign of zero.
        for index in stride(from: 1, to: type == .zset ? words.count : 0, by: 2) {
            guard let score = Double(String(decoding: words[index], as: UTF8.self)) else { continue }
            words[index] = Array((score == 0 ? 0 : score).redisText.utf8)
        }
        self.type = type
        self.words = words
        self.deadline = deadline < 0 ? nil : deadline
        bytes = words.reduce(0) { $0 + $1.count }
    }

    var wordsPerItem: Int { type == .hash || type == .zset ? 2 : 1 }

    /// The size of the string, or of the largest item, without a score.
    var longestItemBytes: Int { itemBytes.reduce(0, max) }

    /// A lower bound on the size in the cluster, where a score is shorter than its text.
    var leastStoredBytes: Int { itemBytes.reduce(0, +) }

    /// An estimate of the size in the cluster. The pages of a large collection are partly empty, and those of a sorted
    /// set have each member twice.
    var usualStoredBytes: Int {
        if type == .string { return bytes }
        let packed = leastStoredBytes + words.count / wordsPerItem * (type == .zset ? 12 : 4)
        return packed <= 8 << 10 ? packed : packed * (type == .zset ? 2 : 1) * 3 / 2
    }

    /// The size of a reply with all items.
    var replyBytes: Int { words.reduce(bytes) { $0 + "\($1.count)".utf8.count + 5 } }

    /// A hash of the type and the content, for use within this process. The order of a hash or a set does not count.
    var digest: Int {
        stride(from: 0, to: words.count, by: wordsPerItem).reduce(0) { sum, index in
            var hasher = Hasher()
            hasher.combine(type)
            hasher.combine(type == .list ? index : words[index].count)
            for word in words[index..<index + wordsPerItem] { hasher.combine(Name(bytes: word)) }
            return sum &+ hasher.finalize()
        }
    }

    private var itemBytes: some Sequence<Int> {
        stride(from: 0, to: words.count, by: wordsPerItem).lazy.map {
            words[$0].count + (type == .hash ? words[$0 + 1].count : 0)
        }
    }

    /// Whether this is a collection that is written and read in several steps.
    var isLarge: Bool { type != .string && (words.count > 512 || bytes > 64 << 10) }

    func hasSameContent(as other: Value) -> Bool {
        guard type == other.type, words.count == other.words.count else { return false }
        return words == other.words || (type == .hash || type == .set) && itemsByName == other.itemsByName
    }

    /// The edits that turn `old` into this collection. They are few if the two differ little.
    func edits(from old: Value?) -> [Edit] {
        guard let old, old.type == type else { return [Edit(name: "DEL"), insertion(of: words)] }
        if type == .list { return listEdits(from: old.words) }
        var removed = old.itemsByName
        var changed: [[UInt8]] = []
        for index in stride(from: 0, to: words.count, by: wordsPerItem)
        where removed.removeValue(forKey: Name(bytes: words[index])) != words[index + wordsPerItem - 1] {
            changed += words[index..<index + wordsPerItem]
        }
        if removed.count > words.count { return edits(from: nil) }
        let removal = Edit(
            name: type == .hash ? "HDEL" : type == .set ? "SREM" : "ZREM",
            words: removed.keys.map(\.bytes)
        )
        return [removal, insertion(of: changed)].filter { !$0.words.isEmpty }
    }

    private func insertion(of words: [[UInt8]]) -> Edit {
        let name = type == .hash ? "HSET" : type == .set ? "SADD" : type == .list ? "RPUSH" : "ZADD"
        var edit = Edit(name: name, words: words, wordsPerItem: wordsPerItem)
        // ZADD takes the score first.
        for index in stride(from: 0, to: type == .zset ? words.count : 0, by: 2) { edit.words.swapAt(index, index + 1) }
        return edit
    }

    /// Lists usually change at their ends. So this keeps the run of elements around the old list's middle that the new
    /// list also has, and pushes the others.
    private func listEdits(from old: [[UInt8]]) -> [Edit] {
        let middle = old.count / 2
        let matches = words.indices.filter { words[$0] == old[middle] }.sorted { abs($0 - middle) < abs($1 - middle) }
        let runs = matches.prefix(8).map { match in
            (
                match: match,
                before: zip(old[..<middle].reversed(), words[..<match].reversed()).prefix { $0 == $1 }.count,
                after: zip(old[middle...], words[match...]).prefix { $0 == $1 }.count
            )
        }
        guard let run = runs.max(by: { $0.before + $0.after < $1.before + $1.after }) else { return edits(from: nil) }
        return [
            Edit(name: "LTRIM", words: command("\(middle - run.before)", "\(middle + run.after - 1)"), wordsPerItem: 2),
            Edit(name: "LPUSH", words: words[..<(run.match - run.before)].reversed()),
            insertion(of: Array(words[(run.match + run.after)...])),
        ].filter { !$0.words.isEmpty }
    }

    /// The last word of each item, by its first.
    private var itemsByName: [Name: [UInt8]] {
        var items = [Name: [UInt8]](minimumCapacity: words.count / wordsPerItem)
        for index in stride(from: 0, to: words.count, by: wordsPerItem) {
            items[Name(bytes: words[index])] = words[index + wordsPerItem - 1]
        }
        return items
    }
}
