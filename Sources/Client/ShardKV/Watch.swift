/// The committed changes of a key, or of all keys with a prefix. It never ends by itself.
///
/// The changes of each key arrive in order. A watch always reaches the key's newest state, but may skip intermediate
/// states. It survives failovers and shard moves, and waits while the cluster is unavailable. A slow reader never
/// delays writes.
public struct Watch: AsyncSequence, Sendable {
    /// Where a watch begins.
    public enum Start: Hashable, Sendable {
        /// Report the changes made after the watch was created.
        case now
        /// Report the existing values first, and then their changes.
        case existing
        /// Report the changes after this version, which must not be 0. Versions are per shard, so a watched prefix must
        /// contain a `{tag}` that puts all of its keys into one shard.
        case after(Entry.Version)
    }

    /// What a watch reports.
    public enum Event: Hashable, Sendable {
        /// The key has this value now.
        case set(key: [UInt8], Entry)
        /// The key was deleted, or it expired.
        case deleted(key: [UInt8], version: Entry.Version)
        /// The watch may have missed deletions. Discard any state derived from it: the watch starts over and reports
        /// the existing values.
        case reset
    }

    /// The parameters and progress of a watch, for use in a custom ``KeyValueStore``.
    public struct Position: Hashable, Sendable {
        /// The key, or the prefix.
        public let key: [UInt8]
        /// Whether `key` is a prefix.
        public let isPrefix: Bool
        /// Where the watch begins. It applies only while `cursor` is empty.
        public var start: Start
        /// The store's opaque record of the watch's progress, which is empty at first.
        public var cursor: [UInt8] = []
        /// For the records of a sharded Redis database: what the names of the wanted keys begin with.
        var namePrefix: [UInt8] = []
    }

    /// One batch of events, for use in a custom ``KeyValueStore``.
    public struct Batch: Sendable {
        /// The events, of which there may be none. A `reset` is always the only event of its batch.
        public var events: [Event]
        /// The cursor with which to request the next batch.
        public var cursor: [UInt8]
        /// Whether all values that `Start.existing` asks for have been reported, in this batch or earlier ones.
        public var isExistingComplete: Bool

        /// Creates a batch.
        public init(events: [Event], cursor: [UInt8], isExistingComplete: Bool = true) {
            self.isExistingComplete = isExistingComplete
            self.events = events
            self.cursor = cursor
        }
    }

    /// Iterates over the events of a watch.
    public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
        fileprivate let store: any KeyValueStore
        fileprivate var position: Position
        fileprivate var events: ArraySlice<Event> = []
        fileprivate var isExistingComplete = false

        /// Waits for the next event. It never returns nil.
        /// - Throws: CANCELLED if the task is cancelled or the client is closed; UNAUTHENTICATED or PERMISSION_DENIED;
        ///   UNAVAILABLE if no node is reachable and some address leads to the wrong server or fails in TLS.
        public mutating func next(isolation actor: isolated (any Actor)?) async throws(ShardKVError) -> Event? {
            try await next(endsWithExisting: false)
        }

        /// Returns the next event of a watch that began with `.existing`, or nil once all existing values have been
        /// reported. Continue with `next` after that. It throws the same errors as `next`.
        public mutating func nextExisting() async throws(ShardKVError) -> Event? {
            try await next(endsWithExisting: true)
        }

        private mutating func next(endsWithExisting: Bool, isolation: isolated (any Actor)? = #isolation)
            async throws(ShardKVError) -> Event?
        {
            var retries = Retries()
            while events.isEmpty, !(endsWithExisting && isExistingComplete) {
                do {
                    take(try await store.changes(of: position))
                    retries = Retries()
                } catch { try await retries.pause(after: error, until: nil) }
            }
            return events.popFirst()
        }

        fileprivate mutating func take(_ batch: Batch) {
            events = batch.events[...]
            position.cursor = batch.cursor
            isExistingComplete = batch.isExistingComplete && events.first != .reset
            if events.first == .reset {
                position.start = .existing
                position.cursor = []
            }
        }
    }

    private var beginning: AsyncIterator

    /// Fetches the first cursor immediately, so that the watch misses no write made after this returns.
    fileprivate init(_ position: Position, in store: any KeyValueStore) async throws(ShardKVError) {
        if position.key.isEmpty, !position.isPrefix { throw ShardKVError(.invalidArgument, "the key is empty") }
        if position.start == .after(0) {
            throw ShardKVError(.invalidArgument, "version 0 is not valid; watch from the existing values instead")
        }
        beginning = AsyncIterator(store: store, position: position)
        beginning.take(try await store.changes(of: position))
    }

    /// Returns an iterator that begins at the watch's starting point.
    public func makeAsyncIterator() -> AsyncIterator { beginning }
}

extension KeyValueStore {
    /// Follows a key. The watch has begun when this returns. See ``Watch``.
    /// ```swift
    /// for try await event in try await store.watch("config", from: .existing) {
    ///     if case .set(_, let entry) = event { apply(entry.value) }
    /// }
    /// ```
    /// - Throws: INVALID_ARGUMENT for an empty key or the version 0; otherwise a read error, see ``ShardKVError``.
    public func watch(_ key: some ByteRepresentable, from start: Watch.Start = .now) async throws(ShardKVError) -> Watch
    {
        try await Watch(Watch.Position(key: key.bytes, isPrefix: false, start: start), in: self)
    }

    /// Follows all keys that begin with a prefix; an empty one means all keys. See ``Watch``.
    /// - Throws: INVALID_ARGUMENT if `start` is `.after` and the prefix may span several shards; otherwise the same
    ///   errors as `watch` of one key.
    public func watch(prefix: some ByteRepresentable, from start: Watch.Start = .now) async throws(ShardKVError)
        -> Watch
    {
        try await Watch(Watch.Position(key: prefix.bytes, isPrefix: true, start: start), in: self)
    }
}
