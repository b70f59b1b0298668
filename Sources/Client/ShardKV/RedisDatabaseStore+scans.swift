internal import KVWire

/// Scans and watches. Their page tokens and cursors begin with a byte that names the layout in which they are valid.
extension RedisDatabaseStore {
    /// See `KeyValueStore`.
    public func page(of scan: Scan.Position, timeout: Duration?) async throws(ShardKVError) -> Scan.Page {
        try await layouts.call(in: number, timeout: timeout) { keyspace, time throws(ShardKVError) in
            var position = Scan.Position(prefix: keyspace.recordPrefix(of: scan.prefix), withValues: scan.withValues)
            if keyspace.isSharded { position.namePrefix = scan.prefix }
            if scan.token.first == keyspace.layoutMark {
                position.token = Array(scan.token.dropFirst())
                position.shard = scan.shard
            }
            let page = try await records.page(of: position, timeout: time)
            let items = page.items.compactMap { item -> Scan.Item? in
                guard let name = keyspace.name(of: item.key), name.starts(with: scan.prefix) else { return nil }
                let entry = item.entry.shown
                return Scan.Item(
                    key: name,
                    entry: entry,
                    valueBytes: scan.withValues ? entry.value.count : item.valueBytes
                )
            }
            let next = page.next.map { position in
                var next = scan
                next.token = [keyspace.layoutMark] + position.token
                next.shard = position.shard
                return next
            }
            return Scan.Page(items: items, next: next)
        }
    }

    /// See `KeyValueStore`.
    public func changes(of watch: Watch.Position) async throws(ShardKVError) -> Watch.Batch {
        try await layouts.call(in: number, timeout: nil) { keyspace, _ throws(ShardKVError) in
            guard try await canContinue(watch, in: keyspace) else { return Watch.Batch(events: [.reset], cursor: []) }
            var position = Watch.Position(
                key: watch.isPrefix ? keyspace.recordPrefix(of: watch.key) : keyspace.record(of: watch.key),
                isPrefix: watch.isPrefix,
                start: watch.start,
                cursor: Array(watch.cursor.dropFirst())
            )
            if keyspace.isSharded, watch.isPrefix { position.namePrefix = watch.key }
            var batch = try await records.changes(of: position)
            batch.events = batch.events.compactMap { keyspace.shown($0, ifItHasPrefix: watch.key) }
            batch.cursor.insert(keyspace.layoutMark, at: 0)
            return batch
        }
    }

    /// Whether the watch misses no deletion in this layout. A version may be from before the cutover, and the slots
    /// know nothing of the keys that were deleted by then.
    private func canContinue(_ watch: Watch.Position, in keyspace: RedisKeyspace) async throws(ShardKVError) -> Bool {
        if let mark = watch.cursor.first { return mark == keyspace.layoutMark }
        guard case .after = watch.start, keyspace.isSharded else { return true }
        if watch.isPrefix { return false }
        return try await records.exists(keyspace.record(of: watch.key))
    }
}

extension RedisKeyspace {
    fileprivate var layoutMark: UInt8 { isSharded ? 1 : 0 }

    fileprivate func shown(_ event: Watch.Event, ifItHasPrefix prefix: [UInt8]) -> Watch.Event? {
        func key(of record: [UInt8]) -> [UInt8]? { name(of: record).flatMap { $0.starts(with: prefix) ? $0 : nil } }
        switch event {
        case .set(let record, let entry): return key(of: record).map { .set(key: $0, entry.shown) }
        case .deleted(let record, let version): return key(of: record).map { .deleted(key: $0, version: version) }
        case .reset: return event
        }
    }
}

extension Entry {
    fileprivate var shown: Entry { Entry(value: RedisString.string(in: value) ?? value, ttl: ttl, version: version) }
}
