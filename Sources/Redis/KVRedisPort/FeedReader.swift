internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVWire

/// Polls one feed for a subscription, and writes its messages to the client. It closes the connection rather than skip
/// a published message or a key event.
final class FeedReader {
    /// How long the feed may be unavailable. The client then does better to try another node.
    private static let maxOutageMilliseconds: UInt64 = 10_000
    /// The limit of `unordered`. It is Redis' default for a subscriber's output.
    private static let maxUnorderedBytes = 32 << 20
    private static let gap = ErrorReply("LIMIT this subscriber has fallen behind, and may have missed messages")

    private let client: Client
    private let topic: Topic
    private let feed: Feed
    /// The feed's database, if that was not sharded when the subscription began.
    private let ordinaryDatabase: Int?
    private var watch: WatchRequest
    /// Nil unless the feed has key events for a client of the Cluster port.
    private var eventSlots: EventSlots?
    private var call: UInt32?
    private var failingSince: MonotonicTime?
    /// The messages, by key, that the node has found so far in a scan of its table. They wait for the end of the scan,
    /// which may still find earlier ones.
    private var unordered: [[UInt8]: WatchResponse.Change] = [:]
    private var unorderedBytes = 0 { didSet { client.subscriptionBytes += unorderedBytes - oldValue } }

    /// Starts a watch. The reader will get all that happens after `completion` has been called.
    static func open(
        _ source: Topic.Source,
        for topic: Topic,
        of client: Client,
        _ completion: @escaping (Result<FeedReader, RPCError>) -> Void
    ) {
        let layouts = client.port.layouts
        func begin() {
            let reader = FeedReader(source, for: topic, of: client)
            client.calls.send(reader.watch) { result in
                reader.watch.cursor = (try? result.get().cursor) ?? []
                completion(result.map { _ in reader })
            }
        }
        guard let database = source.database, !layouts.isSharded(database) else { return begin() }
        client.calls.send(RunRequest(database: database, readOnly: true)) { result in
            if case .failure(let error) = result {
                guard error.reason == .shardedDatabase else { return completion(.failure(error)) }
                layouts.markSharded(database)
            }
            begin()
        }
    }

    private init(_ source: Topic.Source, for topic: Topic, of client: Client) {
        self.client = client
        self.topic = topic
        let isSharded = source.database.map(client.port.layouts.isSharded) ?? false
        ordinaryDatabase = isSharded ? nil : source.database
        switch source.database {
        case nil: feed = Feed(channel: source.prefix)
        case let database? where isSharded && source.kind == .messages && !topic.name.isPattern:
            let partition = RedisPartition(sharded: database, slot: topic.name.text.hashSlot)
            feed = Feed(.messages, in: partition, name: source.prefix)
        case let database?: feed = Feed(source.kind, database: database, isSharded: isSharded, name: source.prefix)
        }
        watch = feed.request
        guard client.port.isForCluster, source.kind.hasKeyEvents else { return }
        eventSlots = EventSlots(client.port.host.masters)
        client.port.host.noteClusterClient()
    }

    func cancel() {
        call.take().map(client.calls.cancel)
        unorderedBytes = 0
    }

    /// Begins to deliver, unless it has already.
    func start() { if call == nil { poll() } }

    private func poll(isDelayed: Bool = false) {
        // A draining node answers each poll at once, while a command may still keep the connection open.
        let isDelayed = isDelayed || client.isDraining
        call = client.calls.send(watch, for: .subscription, isDelayed: isDelayed) { [self] result in
            switch result {
            case .success(let answer): deliver(answer)
            case .failure(let error):
                let reply = ErrorReply(error, mayHaveWritten: false)
                let now = client.port.host.now
                let since = failingSince ?? now
                failingSince = since
                reply.isOutage && now < since + Self.maxOutageMilliseconds ? poll(isDelayed: true) : end(reply)
            }
        }
    }

    private func deliver(_ answer: WatchResponse) {
        if answer.beginAgain { return end(Self.gap) }
        watch.cursor = answer.cursor
        failingSince = nil
        var changes = eventSlots?.select(answer.changes, of: feed, client.port.host.masters) ?? answer.changes
        if !answer.isExistingComplete || !unordered.isEmpty {
            for change in exchange(&changes, with: []) where unordered.updateValue(change, forKey: change.key) == nil {
                unorderedBytes += 128 + change.key.count + change.value.count
            }
            guard unorderedBytes <= Self.maxUnorderedBytes else { return end(Self.gap) }
        }
        if answer.isExistingComplete, !unordered.isEmpty {
            changes = exchange(&unordered, with: [:]).values.sorted(by: Feed.isPublishedEarlier)
            unorderedBytes = 0
        }
        topic.push(changes, of: feed, to: client)
        if answer.changes.isEmpty, let ordinaryDatabase { checkLayout(of: ordinaryDatabase) } else { poll() }
    }

    /// Ends the subscription if the database has become sharded, and polls again otherwise. Sharding changes the keys
    /// of new records, so the old feed would stay silent forever.
    private func checkLayout(of database: Int) {
        call = client.calls.send(RunRequest(database: database, readOnly: true), for: .subscription) { [self] in
            if case .failure(let error) = $0, error.reason == .shardedDatabase { end(Self.gap) } else { poll() }
        }
    }

    /// Closes the connection. A RESP3 client gets no error, because it could mistake that for the reply to a command.
    private func end(_ error: ErrorReply) { client.close(with: client.resp3 ? nil : error) }
}
