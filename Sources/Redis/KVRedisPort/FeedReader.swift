internal import KVCore
internal import KVEventLoop
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVWire

/// Polls one feed for the subscriptions of an event loop that get the same messages, and hands each answer to all of
/// them. It closes their connections rather than skip a published message or a key event.
///
/// Each subscription begins with a reader of its own, and readers merge when their positions are equivalent. A member
/// that has not written one answer when the next arrives, or whose rights have changed, moves to a new reader at the
/// position before that answer. So it neither holds up the others, nor makes the port buffer more.
final class FeedReader {
    /// What decides which messages a subscription gets from a feed.
    private struct Audience: Hashable {
        let feed: [UInt8]
        let topic: Topic.Name
        let selectedDatabase: Int
        let isForCluster: Bool
        var grant: CallerGrant
    }

    /// What the readers of one event loop know of each other.
    private final class Directory {
        /// The reader of each audience that has last started or got an answer. The next one tries to merge with it.
        var latest: [Audience: FeedReader] = [:]
        var branchCount: UInt64 = 0
    }

    private enum State: Equatable {
        /// It waits for `resume`.
        case paused
        /// It polls once the loop has woken its members.
        case queued
        /// The poller has a call under way.
        case calling(UInt32)
    }

    /// How long the feed may be unavailable. The client then does better to try another node.
    private static let maxOutageMilliseconds: UInt64 = 10_000
    /// The limit of `unordered`. It is Redis' default for a subscriber's output.
    private static let maxUnorderedBytes = 32 << 20
    private static let gap = ErrorReply("LIMIT this subscriber has fallen behind, and may have missed messages")

    private let loop: SessionLoop
    private let directory: Directory
    private let audience: Audience
    private let topic: Topic
    private let feed: Feed
    /// The feed's database, if that was not sharded when the subscription began.
    private let ordinaryDatabase: Int?
    private var position = FeedPosition(cursor: [])
    /// Nil unless the feed has key events for clients of the Cluster port.
    private var eventSlots: EventSlots?
    private var state = State.paused
    private var failingSince: MonotonicTime?
    private var members: [FeedMember] = []
    /// The member whose connection makes the calls, so that the node checks its rights. It is charged for `unordered`.
    private var poller: FeedMember? {
        didSet {
            oldValue?.client.subscriptionBytes -= unorderedBytes
            poller?.client.subscriptionBytes += unorderedBytes
        }
    }
    /// The messages, by key, that the node has found so far in a scan of its table. They wait for the end of the scan,
    /// which may still find earlier ones.
    private var unordered: [[UInt8]: WatchResponse.Change] = [:]
    private var unorderedBytes = 0 { didSet { poller?.client.subscriptionBytes += unorderedBytes - oldValue } }

    /// Starts a watch. The member will get all that happens after `completion` has been called.
    static func open(
        _ source: Topic.Source,
        for topic: Topic,
        of client: Client,
        _ completion: @escaping (Result<FeedMember, RPCError>) -> Void
    ) {
        let layouts = client.port.layouts
        func begin() {
            let reader = FeedReader(source, for: topic, of: client)
            client.calls.send(reader.feed.request) { result in
                reader.position = FeedPosition(cursor: (try? result.get().cursor) ?? [])
                completion(result.map { _ in FeedMember(of: reader, client) })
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
        loop = client.loop
        directory = client.loop.shared { Directory() }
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
        audience = Audience(
            feed: feed.key,
            topic: topic.name,
            selectedDatabase: topic.selectedDatabase,
            isForCluster: client.port.isForCluster,
            grant: client.grant
        )
        guard client.port.isForCluster, source.kind.hasKeyEvents else { return }
        eventSlots = EventSlots(client.port.host.masters)
        client.port.host.noteClusterClient()
    }

    /// A reader without members that goes on from another one's position.
    private init(branching other: FeedReader, grant: CallerGrant) {
        var audience = other.audience
        audience.grant = grant
        self.audience = audience
        loop = other.loop
        directory = other.directory
        topic = other.topic
        feed = other.feed
        ordinaryDatabase = other.ordinaryDatabase
        other.directory.branchCount += 1
        position = other.position.branch(number: other.directory.branchCount)
        eventSlots = other.eventSlots
        failingSince = other.failingSince
        unordered = other.unordered
        unorderedBytes = other.unorderedBytes
    }

    // MARK: Members

    func start(with member: FeedMember) {
        add(member)
        merge()
        resume()
    }

    private func add(_ member: FeedMember) {
        member.reader = self
        member.index = members.count
        members.append(member)
        if poller == nil { poller = member }
    }

    /// It takes constant time, because the last member gets the free place.
    func remove(_ member: FeedMember) {
        guard let index = member.index.take() else { preconditionFailure("only a member can leave") }
        members.swapAt(index, members.count - 1)
        members.removeLast()
        if index < members.count { members[index].index = index }
        if members.isEmpty, directory.latest[audience] === self { directory.latest[audience] = nil }
        guard member === poller else { return }
        poller = members.first
        guard case .calling(let call) = state else { return }
        member.client.calls.cancel(call)
        member.client.wake()
        state = .paused
        resume()
    }

    private func move(_ moved: [FeedMember], to other: FeedReader) {
        for member in moved {
            remove(member)
            other.add(member)
        }
        other.resume()
    }

    /// Moves members with one grant to a new reader.
    private func separate(_ moved: [FeedMember]) {
        guard let grant = moved.first?.client.grant else { return }
        move(moved, to: FeedReader(branching: self, grant: grant))
    }

    /// Merges with the latest reader of the same audience, if both would get the same messages from now on. The smaller
    /// one loses its members. So does a paused one, because its cursor may be old.
    private func merge() {
        guard let other = directory.latest.updateValue(self, forKey: audience), other !== self,
            other.failingSince == nil, unordered.isEmpty, other.unordered.isEmpty, eventSlots == other.eventSlots,
            position.isEquivalent(to: other.position)
        else { return }
        if other.state == .paused || other.members.count < members.count {
            other.move(other.members, to: self)
        } else {
            directory.latest[audience] = other
            move(members, to: other)
        }
    }

    // MARK: Polling

    /// Polls again soon, unless a call is under way.
    func resume() {
        guard state == .paused, !members.isEmpty else { return }
        state = .queued
        loop.enqueue { [weak self] in self?.poll() }
    }

    /// Polls unless all members are behind. The first of them that catches up resumes the reader.
    private func poll(isDelayed: Bool = false) {
        state = .paused
        guard let poller, members.contains(where: \.isReady) else { return }
        var request = feed.request
        request.cursor = position.cursor
        let loginCount = poller.client.loginCount
        // A draining node answers each poll at once, while a command may still keep the connection open.
        send(request, by: poller, isDelayed: isDelayed || poller.client.isDraining) { [self] result in
            switch result {
            case .failure(let error): retry(after: ErrorReply(error, mayHaveWritten: false), of: poller)
            case .success(let answer):
                // After an AUTH, the node may have answered for other rights than the poller has now.
                if poller.client.loginCount != loginCount { separate([poller]) }
                for member in members.filter({ $0.client.grant != audience.grant }) { separate([member]) }
                if poller.reader === self { deliver(answer, by: poller.client) } else { resume() }
            }
        }
    }

    private func send<Request: RequestMessage>(
        _ request: Request,
        by poller: FeedMember,
        isDelayed: Bool = false,
        _ completion: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        let call = poller.client.calls.send(request, for: .subscription, isDelayed: isDelayed) { [self] result in
            state = .paused
            completion(result)
        }
        state = .calling(call)
        poller.client.wake()
    }

    /// Another member makes the next attempt, because the failure may concern only the connection of this one.
    private func retry(after error: ErrorReply, of failed: FeedMember) {
        guard error.isOutage else {
            failed.fail(error)
            return resume()
        }
        let now = failed.client.port.host.now
        let since = failingSince ?? now
        failingSince = since
        guard now < since + Self.maxOutageMilliseconds else { return end(error) }
        poller = failed.index.map { members[($0 + 1) % members.count] }
        poll(isDelayed: true)
    }

    /// - Parameter client: that of the poller, which has the audience's grant.
    private func deliver(_ answer: WatchResponse, by client: Client) {
        if answer.beginAgain { return end(Self.gap) }
        failingSince = nil
        if !answer.changes.isEmpty || !unordered.isEmpty { separate(members.filter { !$0.isReady }) }
        if members.isEmpty { return }
        let host = client.port.host
        position.advance(by: answer, shardOfKey: host.shard)
        let selected = eventSlots?.select(answer.changes, of: feed, host.masters) ?? answer.changes
        guard let changes = putInOrder(selected, isComplete: answer.isExistingComplete) else { return end(Self.gap) }
        if !changes.isEmpty, case let messages = topic.messages(in: changes, of: feed, for: client), !messages.isEmpty {
            let batch = MessageBatch(messages, of: topic)
            for member in members { member.take(batch) }
        }
        merge()
        if answer.changes.isEmpty, let ordinaryDatabase { checkLayout(of: ordinaryDatabase) } else { resume() }
    }

    /// Returns the changes that can be delivered, or nil if too many must wait for the end of a scan.
    private func putInOrder(_ changes: [WatchResponse.Change], isComplete: Bool) -> [WatchResponse.Change]? {
        if isComplete, unordered.isEmpty { return changes }
        for change in changes where unordered.updateValue(change, forKey: change.key) == nil {
            unorderedBytes += 128 + change.key.count + change.value.count
        }
        guard unorderedBytes <= Self.maxUnorderedBytes else { return nil }
        guard isComplete else { return [] }
        unorderedBytes = 0
        return exchange(&unordered, with: [:]).values.sorted(by: Feed.isPublishedEarlier)
    }

    /// Ends the subscriptions if the database has become sharded, and polls again otherwise. Sharding changes the keys
    /// of new records, so the old feed would stay silent forever.
    private func checkLayout(of database: Int) {
        // A merge has left the reader without members, or has already resumed it.
        guard state == .paused, let poller else { return }
        send(RunRequest(database: database, readOnly: true), by: poller) { [self] in
            if case .failure(let error) = $0, error.reason == .shardedDatabase { end(Self.gap) } else { resume() }
        }
    }

    private func end(_ error: ErrorReply) { for member in members { member.fail(error) } }
}
