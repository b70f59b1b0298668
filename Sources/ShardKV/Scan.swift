/// The keys with a prefix, of the whole cluster and in no order. It reads a page at a time, as it is iterated.
///
/// A key that has a value from the beginning to the end comes at least once. After a failover or a move, keys may come
/// again. A scan is no snapshot: keys that are written meanwhile may come or not.
public struct Scan: AsyncSequence, Sendable {
    /// One key of a scan.
    public struct Item: Hashable, Sendable {
        /// The key.
        public let key: [UInt8]
        /// Its value, version and time to live. The value is empty in a scan without values.
        public let entry: Entry
        /// The size of its value, also in a scan without values.
        public let valueBytes: Int

        /// An item as a store returns it; for stores of your own.
        public init(key: [UInt8], entry: Entry, valueBytes: Int) {
            self.key = key
            self.entry = entry
            self.valueBytes = valueBytes
        }
    }

    /// What a scan reads, and how far it has come; for stores of your own.
    public struct Position: Hashable, Sendable {
        /// Empty = all keys.
        public let prefix: [UInt8]
        /// False = only the keys, and the sizes of their values.
        public let withValues: Bool
        /// Empty = the beginning. Otherwise it has a meaning only for the store.
        public var token: [UInt8] = []
        /// The shard of the next page.
        var shard = 1
    }

    /// One answer of a store; for stores of your own.
    public struct Page: Sendable {
        /// May be empty, also before the end.
        public var items: [Item]
        /// Nil = this is the last page.
        public var next: Position?

        /// A page with these parts.
        public init(items: [Item], next: Position?) {
            self.items = items
            self.next = next
        }
    }

    /// Goes through a scan once.
    public struct AsyncIterator: AsyncIteratorProtocol {
        /// How long a scan that has begun tries to read a page.
        private static let patience = Duration.seconds(30)

        fileprivate let scan: Scan
        fileprivate var position: Position?
        fileprivate var items: ArraySlice<Item> = []

        /// The next key; nil = the scan is complete.
        /// - Throws: an error of a read, see ``ShardKVError``. After the first page, only if it lasts for 30 s.
        public mutating func next(isolation actor: isolated (any Actor)?) async throws(ShardKVError) -> Item? {
            while items.isEmpty, let position {
                let page = try await read(position)
                (items, self.position) = (page.items[...], page.next)
            }
            return items.popFirst()
        }

        private func read(_ position: Position) async throws(ShardKVError) -> Page {
            let end = ContinuousClock.now + (position.token.isEmpty ? .zero : Self.patience)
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

    /// Begins the scan anew.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(scan: self, position: beginning) }
}

extension KeyValueStore {
    /// The keys that begin with a prefix. See ``Scan``.
    /// ```swift
    /// for try await item in store.scan(prefix: "session:") { print(item.key, item.entry.value) }
    /// ```
    /// - Parameters:
    ///   - prefix: empty = all keys.
    ///   - withValues: false = only the keys, and the sizes of their values.
    ///   - timeout: of each attempt to read a page; nil = as the store is configured.
    public func scan(prefix: some ByteRepresentable = "", withValues: Bool = true, timeout: Duration? = nil) -> Scan {
        Scan(store: self, beginning: Scan.Position(prefix: prefix.bytes, withValues: withValues), timeout: timeout)
    }
}
