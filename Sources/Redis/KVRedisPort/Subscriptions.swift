internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire

/// The channels and patterns to which one connection is subscribed. Each has a `FeedMember` for each of its sources.
final class Subscriptions {
    private struct Subscription {
        let topic: Topic
        /// Nil if PUBLISH does not count the subscription.
        let subscriber: Subscriber?
        var feeds: [FeedMember] = []
        /// Orders the connection's subscriptions by their age.
        let number: Int
    }

    /// A name that awaits its confirmation, and the number of subscriptions that the confirmation states.
    private typealias Confirmation = (name: Topic.Name, count: Int)

    /// How many names of a command share one wait for the other nodes.
    private static let maxBatch = 64
    private static let maxRemovals = 256

    /// A closing connection leaves its feeds in one step, which must not stall its loop.
    private static let maxFeeds = 20_000
    private static let tooMany = ErrorReply(
        "LIMIT a connection may have at most \(maxFeeds) subscriptions: use more connections, or a pattern",
        limit: .request
    )

    private let client: Client
    /// A subscription without a feed counts as one.
    private var feedCount = 0
    private var lastNumber = 0
    private(set) var patternCount = 0
    /// What the current command has removed, and not yet confirmed.
    private var removed: [Confirmation] = []
    private var subscriptions: [Topic.Name: Subscription] = [:]
    /// The subscribed topics that cover `MessageScope.switchMaster`.
    private var sentinelTopics: [Topic.Name: Topic] = [:]
    /// Exists while a connection of the standalone port has `sentinelTopics`.
    private var fenceRegistration: SentinelFence.Registration?
    /// The masters that each database has had since its last announcement. The client may be using any of them.
    private var masters: [[NodeAddress]] = []
    /// Whether the other nodes may not know of a subscription that was added or removed.
    private var isUnreported = false

    init(_ client: Client) { self.client = client }

    deinit {
        client.unreadFeeds = []
        if isEmpty { return }
        client.port.host.subscribers.removeSoon(subscriptions.values.compactMap(\.subscriber))
        for feed in oldestFirst.flatMap(\.feeds) { feed.leave() }
    }

    var isEmpty: Bool { subscriptions.isEmpty }
    var channelCount: Int { subscriptions.count - patternCount }
    var followsPrimaries: Bool { !sentinelTopics.isEmpty }

    /// Subscriptions end in this order, so that a simulation is repeatable: other connections take over their polls.
    private var oldestFirst: [Subscription] {
        let all = Array(subscriptions.values)
        return all.indices.sorted { all[$0].number < all[$1].number }.map { all[$0] }
    }

    // MARK: Subscribing

    /// Executes SUBSCRIBE or PSUBSCRIBE. Each name is confirmed only after its watches have begun, and the other nodes
    /// know of it. So the client gets every message that is published after the confirmation, and PUBLISH counts it.
    /// The first name that is refused ends the command.
    func subscribe(_ arguments: Arguments, toPatterns: Bool) throws(ErrorReply) {
        if client.queue.isFirstRefused { throw .notExecuted }
        subscribe(to: Self.names(in: arguments, arePatterns: toPatterns)[...])
    }

    private func subscribe(to names: ArraySlice<Topic.Name>, after batch: [Confirmation] = []) {
        var names = names
        var batch = batch
        while batch.count < Self.maxBatch, let name = names.first {
            if subscriptions[name] == nil {
                return open(name) { [self, names, batch] error in
                    guard let error else { return subscribe(to: names, after: batch) }
                    start(batch) { self.client.fail(error) }
                }
            }
            batch.append((names.removeFirst(), subscriptions.count))
        }
        // Topics without sources are opened at once. A wait between two batches keeps their recursion shallow.
        if !names.isEmpty { isUnreported = true }
        start(batch) { [names] in if !names.isEmpty { self.subscribe(to: names) } }
    }

    private func open(_ name: Topic.Name, then next: @escaping (ErrorReply?) -> Void) {
        do throws(ErrorReply) {
            let topic = try Topic(name, in: client.database)
            let sources = try topic.sources(for: client)
            guard feedCount + max(1, sources.count) <= Self.maxFeeds else { throw Self.tooMany }
            let subscriber = topic.subscriber(with: sources, of: client)
            lastNumber += 1
            open(sources[...], of: Subscription(topic: topic, subscriber: subscriber, number: lastNumber), then: next)
        } catch { next(error) }
    }

    /// Opens the sources one by one, and adds the subscription. It leaves out the sources that the token may not read,
    /// unless nothing would remain.
    private func open(
        _ sources: ArraySlice<Topic.Source>,
        of subscription: Subscription,
        then next: @escaping (ErrorReply?) -> Void
    ) {
        let topic = subscription.topic
        guard let source = sources.first else {
            add(subscription)
            return next(nil)
        }
        FeedReader.open(source, for: topic, of: client) { [self] result in
            var subscription = subscription
            switch result {
            case .success(let feed): subscription.feeds.append(feed)
            case .failure(let error):
                let hasOthers = sources.count > 1 || !subscription.feeds.isEmpty || topic.hearsSwitches
                guard error.code == .permissionDenied, hasOthers else {
                    return next(ErrorReply(error, mayHaveWritten: false))
                }
            }
            open(sources.dropFirst(), of: subscription, then: next)
        }
    }

    private func add(_ subscription: Subscription) {
        subscriptions[subscription.topic.name] = subscription
        client.subscriptionBytes += subscription.topic.heldBytes
        if subscription.topic.name.isPattern { patternCount += 1 }
        feedCount += max(1, subscription.feeds.count)
        guard let subscriber = subscription.subscriber else { return }
        client.port.host.subscribers.add(subscriber)
        isUnreported = true
    }

    /// Confirms subscriptions, and begins to deliver their messages.
    private func start(_ batch: [Confirmation], then next: @escaping () -> Void) {
        whenReported { [self] in
            for (name, count) in batch {
                confirm("subscribe", name.text, isPattern: name.isPattern, count: count)
                guard let subscription = subscriptions[name] else { continue }
                for feed in subscription.feeds { feed.start() }
                guard subscription.topic.hearsSwitches else { continue }
                if sentinelTopics.isEmpty {
                    masters = client.port.discovery.masters.map { $0.map { [$0] } ?? [] }
                    if !client.port.isForCluster { fenceRegistration = client.port.fence.addSubscriber() }
                }
                sentinelTopics[name] = subscription.topic
            }
            next()
        }
    }

    private func whenReported(_ next: @escaping () -> Void) {
        exchange(&isUnreported, with: false) ? client.awaitReports(then: next) : next()
    }

    // MARK: Unsubscribing

    /// Executes UNSUBSCRIBE or PUNSUBSCRIBE. After its confirmations, PUBLISH no longer counts these subscriptions.
    func unsubscribe(_ arguments: Arguments, fromPatterns: Bool) {
        var names = Self.names(in: arguments, arePatterns: fromPatterns)
        if names.isEmpty { names = oldestFirst.map(\.topic.name).filter { $0.isPattern == fromPatterns } }
        if names.isEmpty { confirm("unsubscribe", nil, isPattern: fromPatterns, count: subscriptions.count) }
        remove(names[...]) { [self] removed in
            for (name, count) in removed { confirm("unsubscribe", name.text, isPattern: fromPatterns, count: count) }
        }
    }

    func removeAll(then next: @escaping () -> Void) { remove(oldestFirst.map(\.topic.name)[...]) { _ in next() } }

    /// Removes one batch in each turn, so that other connections get theirs. Then it waits for the other nodes.
    private func remove(_ names: ArraySlice<Topic.Name>, then next: @escaping ([Confirmation]) -> Void) {
        for name in names.prefix(Self.maxRemovals) {
            remove(name)
            removed.append((name, subscriptions.count))
        }
        let rest = names.dropFirst(Self.maxRemovals)
        guard rest.isEmpty else { return client.calls.continueInTurn { self.remove(rest, then: next) } }
        whenReported { [self] in next(exchange(&removed, with: [])) }
    }

    private func remove(_ name: Topic.Name) {
        guard let subscription = subscriptions.removeValue(forKey: name) else { return }
        client.subscriptionBytes -= subscription.topic.heldBytes
        if name.isPattern { patternCount -= 1 }
        feedCount -= max(1, subscription.feeds.count)
        for feed in subscription.feeds { feed.finish() }
        sentinelTopics[name] = nil
        if sentinelTopics.isEmpty { fenceRegistration = nil }
        guard let subscriber = subscription.subscriber else { return }
        client.port.host.subscribers.remove(subscriber)
        isUnreported = true
    }

    // MARK: Replies

    /// Announces a new master only once a former one has failed, or has finished its last command (`SentinelFence`).
    /// A client such as go-redis then closes its connections and resends their commands. A working node would still
    /// forward the first copies, perhaps after newer writes.
    func announceNewPrimaries() {
        guard followsPrimaries, client.isKnown else { return }
        let discovery = client.port.discovery
        for case (let database, let new?) in discovery.masters.enumerated() {
            if !masters[database].contains(new) { masters[database].append(new) }
            guard let old = masters[database].last(where: { $0 != new && !discovery.isWorking($0) }) else { continue }
            masters[database] = [new]
            for name in client.port.discovery.masterNames(of: database) {
                let message = Array("\(name) \(old.host) \(old.port) \(new.host) \(new.port)".utf8)
                for topic in sentinelTopics.values {
                    topic.write(Topic.Message(channel: MessageScope.switchMaster, text: message), to: client.reply)
                }
            }
        }
    }

    private func confirm(_ kind: String, _ name: [UInt8]?, isPattern: Bool, count: Int) {
        client.reply.push(3)
        client.reply.bulk(isPattern ? "p" + kind : kind)
        if let name { client.reply.bulk(name) } else { client.reply.null() }
        client.reply.integer(count)
    }

    private static func names(in arguments: Arguments, arePatterns: Bool) -> [Topic.Name] {
        arguments.dropFirst().map { Topic.Name(text: Array($0), isPattern: arePatterns) }
    }
}

extension Client {
    /// Runs `next` once the other nodes know what this node's `SubscriberRegistry` has. It also runs if that fails,
    /// because they learn of it later, and a subscription works without them.
    func awaitReports(then next: @escaping () -> Void) { calls.send(Feed.reports.request) { _ in next() } }
}
