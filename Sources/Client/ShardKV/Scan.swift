/// An unordered sequence of all keys in the cluster that have a prefix. It fetches one page at a time during iteration.
///
/// A key that exists throughout the scan is returned at least once. After a failover or a shard move, keys may be
/// returned again. A scan is not a snapshot: keys that are written meanwhile may or may not appear.
public struct Scan: AsyncSequence, Sendable {
    /// One key of a scan.
    public struct Item: Hashable, Sendable {
        /// The key.
        public let key: [UInt8]
        /// The key's value, version and time to live. The value is empty in a scan without values.
        public let entry: Entry
        /// The size of the value in bytes, even in a scan without values.
        public let valueBytes: Int

        /// Creates an item, for use in a custom ``KeyValueStore``.
        public init(key: [UInt8], entry: Entry, valueBytes: Int) {
            self.key = key
            self.entry = entry
            self.valueBytes = valueBytes
        }
    }

    /// The parameters and progress of a scan, for use in a custom ``KeyValueStore``.
    public struct Position: Hashable, Sendable {
        /// The prefix of the keys to return. An empty prefix matches all keys.
        public let prefix: [UInt8]
        /// Whether to return the values. If false, only the keys and the sizes of their values are returned.
        public let withValues: Bool
        /// The store's opaque page token, which is empty for the first page.
        public var token: [UInt8] = []
        /// The shard of the next page.
        package var shard = 1
        /// For the records of a sharded Redis database: what the names of the wanted keys begin with.
        var namePrefix: [UInt8] = []

        package init(prefix: [UInt8], withValues: Bool) {
            self.prefix = prefix
            self.withValues = withValues
        }
    }

    /// One page of results, for use in a custom ``KeyValueStore``.
    public struct Page: Sendable {
        /// The page's keys. Any page may be empty, not only the last one.
        public var items: [Item]
        /// The position of the next page, or nil if this is the last page.
        public var next: Position?

        /// Creates a page.
        public init(items: [Item], next: Position?) {
            self.items = items
            self.next = next
        }
    }

    /// Iterates over the keys of a scan.
    public struct AsyncIterator: AsyncIteratorProtocol {
        /// How long a failing page is retried. The first page is not retried.
        private static let retryTimeout = Duration.seconds(30)

        fileprivate let scan: Scan
        fileprivate var position: Position?
        fileprivate var items: ArraySlice<Item> = []

        /// The next key, or nil if the scan is complete.
        /// - Throws: a read error, see ``ShardKVError``. Except on the first page, temporary errors are thrown only
        ///   after 30 s of retries.
        public mutating func next(isolation actor: isolated (any Actor)?) async throws(ShardKVError) -> Item? {
            while items.isEmpty, let position {
                let page = try await read(position)
                items = page.items[...]
                self.position = page.next
            }
            return items.popFirst()
        }

        private func read(_ position: Position) async throws(ShardKVError) -> Page {
            let end = ContinuousClock.now + (position.token.isEmpty ? .zero : Self.retryTimeout)
            var retries = Retries()
            while true {
                do { return try await scan.store.page(of: position, timeout: scan.timeout) } catch {
                    try await retries.pause(after: error, until: end)
                }
            }
        }
    }

    fileprivate let store: any KeyValueStore
    fileprivate let beginning: Position
    fileprivate let timeout: Duration?

    /// Returns an iterator that starts the scan from the beginning.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(scan: self, position: beginning) }
}

extension KeyValueStore {
    /// The keys that begin with a prefix. See ``Scan``.
    /// ```swift
    /// for try await item in store.scan(prefix: "session:") { print(item.key, item.entry.value) }
    /// ```
    /// - Parameters:
    ///   - prefix: an empty prefix matches all keys.
    ///   - withValues: if false, only the keys and the sizes of their values are returned.
    ///   - timeout: the timeout of each attempt to read a page, or nil for the store's default.
    public func scan(prefix: some ByteRepresentable = "", withValues: Bool = true, timeout: Duration? = nil) -> Scan {
        Scan(store: self, beginning: Scan.Position(prefix: prefix.bytes, withValues: withValues), timeout: timeout)
    }
}
