extension Collection<String> {
    /// The strings as an English list, such as `n1, n2 and n3`.
    package var listed: String {
        guard let last = Array(self).last, count > 1 else { return first ?? "" }
        return dropLast().joined(separator: ", ") + " and " + last
    }
}

extension Collection<Int> {
    /// The shard numbers as text for a message, such as `shard 1` or `shards 1, 4`. A long list is truncated.
    package var listedShards: String {
        let shards = sorted()
        let shown = shards.count > 9 ? shards.prefix(8) : shards[...]
        let more = shards.count > shown.count ? " and \(shards.count - shown.count) more" : ""
        return "shard\(shards.count == 1 ? "" : "s") \(shown.map(String.init).joined(separator: ", "))\(more)"
    }
}
