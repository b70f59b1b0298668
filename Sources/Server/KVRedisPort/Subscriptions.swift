internal import KVRedis
internal import KVSharding
internal import KVWire
internal import Synchronization

/// The channels and patterns to which one connection is subscribed. Each has a `FeedReader` for each of its sources.
final class Subscriptions {
    private struct Subscription {
        let topic: Topic
        var readers: [FeedReader] = []
    }

    /// A connection's readers end in one step, which takes about 10 µs for each and must not get the node dropped.
    private static let maxReaders = 20_000
    private static let tooMany = ErrorReply(
        "ERR a connection may have \(maxReaders) subscriptions: use more connections, or a pattern",
        limit: .request
    )

    private let client: Client
    /// A subscription without a reader counts as one.
    private var readerCount = 0
    @exclusivity(unchecked) private var subscriptions: [Topic.Name: Subscription] = [:]
    /// The subscribed topics that cover `Topic.switchMaster`.
    @exclusivity(unchecked) private var sentinelTopics: [Topic.Name: Topic] = [:]
    /// The last announced master address of each database.
    private var masters: [NodeAddress?] = []

    init(_ client: Client) { self.client = client }

    var isEmpty: Bool { subscriptions.isEmpty }
    var followsPrimaries: Bool { !sentinelTopics.isEmpty }

    // MARK: Subscribing

    /// Executes SUBSCRIBE or PSUBSCRIBE. Each name is confirmed only after its watches have begun, so the client gets
    /// every message that is published after the confirmation. The first name that is refused ends the command.
    func subscribe(_ arguments: Arguments, toPatterns: Bool) throws(ErrorReply) {
        if client.queue.isFirstRefused { throw .notExecuted }
        subscribe(to: Self.names(in: arguments, arePatterns: toPatterns)[...])
    }

    private func subscribe(to names: ArraySlice<Topic.Name>) {
        var names = names
        do throws(ErrorReply) {
            while let name = names.popFirst() {
                if subscriptions[name] == nil {
                    let topic = try Topic(name, requested: client.port.requestedEvents.classes.withLock { $0 })
                    let sources = try topic.sources(selected: client.database)
                    guard readerCount + sources.count <= Self.maxReaders else { throw Self.tooMany }
                    guard sources.isEmpty else {
                        return open(sources[...], of: Subscription(topic: topic)) { self.subscribe(to: names) }
                    }
                    add(Subscription(topic: topic))
                }
                confirm("subscribe", name.text, isPattern: name.isPattern)
            }
        } catch { client.fail(error) }
    }

    /// Opens the sources one by one, and confirms the subscription. It leaves out the sources that the token may not
    /// read, unless nothing would remain.
    private func open(
        _ sources: ArraySlice<Topic.Source>,
        of subscription: Subscription,
        then next: @escaping () -> Void
    ) {
        let topic = subscription.topic
        guard let source = sources.first else {
            add(subscription)
            confirm("subscribe", topic.name.text, isPattern: topic.name.isPattern)
            return next()
        }
        FeedReader.open(source, for: topic, of: client) { [self] result in
            var subscription = subscription
            switch result {
            case .success(let reader): subscription.readers.append(reader)
            case .failure(let error):
                let hasOthers = sources.count > 1 || !subscription.readers.isEmpty || topic.hearsSwitches
                guard error.code == .permissionDenied, hasOthers else {
                    return client.fail(ErrorReply(error, mayHaveWritten: false))
                }
            }
            open(sources.dropFirst(), of: subscription, then: next)
        }
    }

    private func add(_ subscription: Subscription) {
        subscriptions[subscription.topic.name] = subscription
        client.subscriptionBytes += subscription.topic.heldBytes
        readerCount += max(1, subscription.readers.count)
        for reader in subscription.readers { reader.poll() }
        guard subscription.topic.hearsSwitches else { return }
        if sentinelTopics.isEmpty { masters = client.port.discovery.masters }
        sentinelTopics[subscription.topic.name] = subscription.topic
    }

    // MARK: Unsubscribing

    /// Executes UNSUBSCRIBE or PUNSUBSCRIBE.
    func unsubscribe(_ arguments: Arguments, fromPatterns: Bool) {
        var names = Self.names(in: arguments, arePatterns: fromPatterns)
        if names.isEmpty { names = subscriptions.keys.filter { $0.isPattern == fromPatterns } }
        if names.isEmpty { confirm("unsubscribe", nil, isPattern: fromPatterns) }
        for name in names {
            remove(name)
            confirm("unsubscribe", name.text, isPattern: fromPatterns)
        }
    }

    func removeAll() { Array(subscriptions.keys).forEach(remove) }

    private func remove(_ name: Topic.Name) {
        guard let subscription = subscriptions.removeValue(forKey: name) else { return }
        client.subscriptionBytes -= subscription.topic.heldBytes
        readerCount -= max(1, subscription.readers.count)
        for reader in subscription.readers { reader.cancel() }
        sentinelTopics[name] = nil
    }

    // MARK: Replies

    func announceNewPrimaries() {
        guard followsPrimaries, client.isKnown else { return }
        let previous = exchange(&masters, with: client.port.discovery.masters)
        for database in masters.indices {
            guard let old = previous[database], let new = masters[database], old != new else { continue }
            for name in client.port.discovery.masterNames(of: database) {
                let message = Array("\(name) \(old.host) \(old.port) \(new.host) \(new.port)".utf8)
                for topic in sentinelTopics.values { topic.push(message, on: Topic.switchMaster, to: client.reply) }
            }
        }
    }

    private func confirm(_ kind: String, _ name: [UInt8]?, isPattern: Bool) {
        client.reply.push(3)
        client.reply.bulk(isPattern ? "p" + kind : kind)
        if let name { client.reply.bulk(name) } else { client.reply.null() }
        client.reply.integer(subscriptions.count)
    }

    private static func names(in arguments: Arguments, arePatterns: Bool) -> [Topic.Name] {
        arguments.dropFirst().map { Topic.Name(text: Array($0), isPattern: arePatterns) }
    }
}
