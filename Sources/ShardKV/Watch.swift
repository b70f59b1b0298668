/// The committed changes of a key, or of all keys with a prefix. It never ends by itself.
///
/// The changes of one key come in order. They always arrive at the key's newest state, but may skip states between. A
/// watch goes on through failovers and moves, and waits while the cluster is away. A slow reader holds up no write.
public struct Watch: AsyncSequence, Sendable {
    /// Where a watch begins.
    public enum Start: Hashable, Sendable {
        /// With the changes after the call.
        case now
        /// With the values that are there, and then their changes.
        case existing
        /// With the changes after this version, which is not 0. Versions count in each shard, so a prefix needs a
        /// `{tag}`.
        case after(Entry.Version)
    }

    /// What a watch reports.
    public enum Event: Hashable, Sendable {
        /// The key has this value now.
        case set(key: [UInt8], Entry)
        /// The key was deleted, or it expired.
        case deleted(key: [UInt8], version: Entry.Version)
        /// The cluster cannot know what was deleted meanwhile. Forget all that you know of the keys: the watch starts
        /// over, and reports the values that are there.
        case reset
    }

    /// What a watch follows, and how far it has come; for stores of your own.
    public struct Position: Hashable, Sendable {
        /// The key, or the prefix.
        public let key: [UInt8]
        /// Whether `key` is a prefix.
        public let isPrefix: Bool
        /// It counts while the cursor is empty.
        public var start: Start
        /// Empty = the beginning. Otherwise it has a meaning only for the store.
        public var cursor: [UInt8] = []
    }

    /// One answer of a store; for stores of your own.
    public struct Batch: Sendable {
        /// May be empty. `reset` comes alone.
        public var events: [Event]
        /// For the next position.
        public var cursor: [UInt8]
        /// This batch and those before it have all the values that `Start.existing` asks for.
        public var isExistingComplete: Bool

        /// A batch with these parts.
        public init(events: [Event], cursor: [UInt8], isExistingComplete: Bool = true) {
            self.isExistingComplete = isExistingComplete
            self.events = events
            self.cursor = cursor
        }
    }

    /// Goes through a watch once.
    public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
        fileprivate let store: any KeyValueStore
        fileprivate var position: Position
        fileprivate var events: ArraySlice<Event> = []
        fileprivate var isExistingComplete = false

        /// Waits for the next event. It is never nil.
        /// - Throws: CANCELLED if the task is cancelled or the client is closed; UNAUTHENTICATED or PERMISSION_DENIED;
        ///   UNAVAILABLE if only servers of another cluster answer, or servers with which TLS fails.
        public mutating func next(isolation actor: isolated (any Actor)?) async throws(ShardKVError) -> Event? {
            try await next(endsWithExisting: false)
        }

        /// The next event of a watch that began with the existing values; nil = all of those have been reported. Go on
        /// with `next` then. It throws as `next` does.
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
            (events, position.cursor) = (batch.events[...], batch.cursor)
            isExistingComplete = batch.isExistingComplete && events.first != .reset
            if events.first == .reset { (position.start, position.cursor) = (.existing, []) }
        }
    }

    private var beginning: AsyncIterator

    /// Asks for the first cursor, so that no later write is missed.
    fileprivate init(_ position: Position, in store: any KeyValueStore) async throws(ShardKVError) {
        if position.key.isEmpty, !position.isPrefix { throw ShardKVError(.invalidArgument, "the key is empty") }
        if position.start == .after(0) {
            throw ShardKVError(.invalidArgument, "no value has the version 0; watch from the existing values instead")
        }
        beginning = AsyncIterator(store: store, position: position)
        beginning.take(try await store.changes(of: position))
    }

    /// Begins at the watch's start.
    public func makeAsyncIterator() -> AsyncIterator { beginning }
}

extension KeyValueStore {
    /// Follows a key. The watch has begun when this returns. See ``Watch``.
    /// ```swift
    /// for try await event in try await store.watch("config", from: .existing) {
    ///     if case .set(_, let entry) = event { apply(entry.value) }
    /// }
    /// ```
    /// - Throws: INVALID_ARGUMENT for an empty key or the version 0; otherwise an error of a read, see
    ///   ``ShardKVError``.
    public func watch(_ key: some ByteRepresentable, from start: Watch.Start = .now) async throws(ShardKVError) -> Watch
    {
        try await Watch(Watch.Position(key: key.bytes, isPrefix: false, start: start), in: self)
    }

    /// Follows all keys that begin with a prefix; an empty one means all keys. See ``Watch``.
    /// - Throws: INVALID_ARGUMENT for a start after a version, if the keys may be of several shards; otherwise as
    ///   `watch` of one key.
    public func watch(prefix: some ByteRepresentable, from start: Watch.Start = .now) async throws(ShardKVError)
        -> Watch
    {
        try await Watch(Watch.Position(key: prefix.bytes, isPrefix: true, start: start), in: self)
    }
}
