import KVRedis

/// Formats Redis hashes, sets, lists and sorted sets as text.
enum CollectionText {
    /// Returns a heading followed by one line per item, or nil if the record is not a collection in a Redis database.
    static func lines(key: [UInt8], value: [UInt8]) -> [UInt8]? {
        guard key.withUnsafeBytes(RecordSpace.aclKey) != nil else { return nil }
        return value.withUnsafeBytes { value in
            guard let collection = StoredCollection(decoding: value) else { return nil }
            var text = Array("(\(collection.type) of \(collection.items.count))\n".utf8)
            for item in collection.items {
                var words = [Array(item.name)]
                if collection.type == .hash { words.append(Array(item.value)) }
                if collection.type == .zset { words.append(Array(item.score.redisText.utf8)) }
                text += Quoting.line(words.map(Quoting.reply))
            }
            return text
        }
    }
}
