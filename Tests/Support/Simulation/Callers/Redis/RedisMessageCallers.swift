internal import KVHistory
internal import KVShardMap

/// A publisher of numbered messages, which also deletes keys and lets them expire, and a subscriber of both. The
/// subscriber must get each message once and in order, and hear of each deletion, or be disconnected before a gap.
/// An event must have happened.
final class RedisMessageCallers {
    private struct Message {
        let channel: String
        let begin: UInt64
        var isAcknowledged = false
        var isRefused = false
    }

    private struct Key {
        let begin: UInt64
        /// The event that ends it, and the instant from which that may happen.
        var event: String
        var earliest: UInt64
        var isDeleted = false
    }

    /// What one connection has subscribed to, and heard.
    private final class Subscription {
        let connection: RedisConnection
        let channels: [String]
        var confirmedAt = UInt64.max
        var heard: Set<Int> = []
        var heardDeletions: Set<String> = []

        init(_ connection: RedisConnection, channels: [String]) {
            self.connection = connection
            self.channels = channels
        }
    }

    static let database = 3
    private static let channels = ["news.a", "news.b"]

    private let clients: RedisClients
    private let publisher: () -> RedisConnection
    private var messages: [Message] = []
    /// For each message that a subscriber has heard after a later one of its channel, that later one.
    private var overtaken: [Int: Int] = [:]
    private var keys: [String: Key] = [:]
    private var subscription: Subscription?

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients) {
        self.clients = clients
        publisher = clients.makePool(database: Self.database)
    }

    // MARK: Publishing

    func publish(_ done: @escaping () -> Void) {
        if clients.random.chance(0.3) { return removeKey(expires: clients.random.chance(0.5), done) }
        let numbers = messages.count..<messages.count + clients.random.number(1...3)
        for _ in numbers {
            let channel = Self.channels.randomElement(using: &clients.random)!
            messages.append(Message(channel: channel, begin: cluster.instant()))
        }
        publisher().send(numbers.map { ["PUBLISH", messages[$0].channel, "\($0)"] }) { [self] replies in
            for (number, reply) in zip(numbers, replies) {
                if case .integer = reply { messages[number].isAcknowledged = true }
                messages[number].isRefused = reply.isRefusal
                // These few messages fit into their database's allowance, however full a node is.
                if reply.words == ["-OOM"] { clients.fail("message \(number) is refused for lack of memory") }
            }
            done()
        }
    }

    private func removeKey(expires: Bool, _ done: @escaping () -> Void) {
        let (name, begin, life) = ("e\(keys.count)", cluster.instant(), UInt64(clients.random.number(20...500)))
        // Clocks drift, and count whole milliseconds.
        keys[name] = Key(
            begin: begin,
            event: expires ? "expired" : "del",
            earliest: expires ? begin + life * 950 - 5000 : .max
        )
        publisher().send([["SET", name, "1"] + (expires ? ["PX", "\(life)"] : [])]) { [self] _ in
            if expires { return done() }
            keys[name]?.earliest = cluster.instant()
            publisher().send([["DEL", name]]) { [self] replies in
                keys[name]?.isDeleted = replies == [.integer(1)]
                done()
            }
        }
    }

    // MARK: Subscribing

    /// Subscribes if necessary. Otherwise it checks the connection with a PING, or sometimes leaves.
    func listen(_ done: @escaping () -> Void) {
        guard let subscription, subscription.connection.isOpen else { return subscribe(done) }
        guard clients.random.chance(0.1) else { return subscription.connection.send([["PING"]]) { _ in done() } }
        let leaving = [[["UNSUBSCRIBE", "news.a"], ["PUNSUBSCRIBE", "news.*"]], [["RESET"]], [["QUIT"]]]
        subscription.connection.send(leaving.randomElement(using: &clients.random)!) { _ in
            subscription.connection.close()
            done()
        }
    }

    private func subscribe(_ done: @escaping () -> Void) {
        let isPattern = clients.random.chance(0.5)
        let new = Subscription(
            clients.connect(database: Self.database),
            channels: isPattern ? Self.channels : ["news.a"]
        )
        subscription = new
        new.connection.onMessage = { [self] channel, text in
            if channel.hasPrefix("news.") { return hear(text, on: channel, new) }
            let subject = String(channel.drop { $0 != ":" }.dropFirst())
            if channel.hasPrefix("__keyspace") { hear(event: text, of: subject, new) }
            if channel.hasPrefix("__keyevent") { hear(event: subject, of: text, new) }
        }
        let events = [
            ["PSUBSCRIBE", "__keyspace@\(Self.database)__:e*"], ["PSUBSCRIBE", "__keyevent@\(Self.database)__:*"],
            ["SUBSCRIBE", "__keyevent@\(Self.database)__:del"],
        ]
        var commands = [isPattern ? ["PSUBSCRIBE", "news.*"] : ["SUBSCRIBE", "news.a"]]
        commands.append(events.randomElement(using: &clients.random)!)
        if clients.random.chance(0.1) { commands.append(["SUBSCRIBE", "+switch-master"]) }
        new.connection.send(commands) { [self] replies in
            if replies.allSatisfy({ $0.elements.count == 3 }) {
                new.confirmedAt = cluster.instant()
            } else {
                new.connection.close()
            }
            done()
        }
    }

    private func hear(_ text: String, on channel: String, _ subscription: Subscription) {
        clients.count(.messages)
        guard let number = Int(text), messages.indices.contains(number), messages[number].channel == channel,
            subscription.channels.contains(channel)
        else { return clients.fail("a subscriber hears \(text) on \(channel)") }
        let begin = messages[number].begin
        if messages[number].isRefused { clients.doubt("message \(number) was refused", since: begin) }
        if !subscription.heard.insert(number).inserted { clients.doubt("message \(number) comes twice", since: begin) }
        let missed = missed(by: subscription) { $0 < number && messages[$0].channel == channel }
        if let missed { clients.doubt("message \(number) comes before \(missed)", since: messages[missed].begin) }
        // A message in doubt may come late. Whether this one is in doubt may not be known yet.
        let later = subscription.heard.filter { $0 > number && messages[$0].channel == channel }
        if let last = later.max() { overtaken[number] = last }
    }

    /// The first acknowledged message that a subscription should have heard, among the chosen ones.
    private func missed(by subscription: Subscription, where isChosen: (Int) -> Bool) -> Int? {
        messages.indices.first { number in
            let message = messages[number]
            return message.isAcknowledged && message.begin > subscription.confirmedAt && isChosen(number)
                && subscription.channels.contains(message.channel) && !subscription.heard.contains(number)
        }
    }

    private func hear(event: String, of name: String, _ subscription: Subscription) {
        clients.count(.messages)
        guard let key = keys[name] else { return clients.fail("a subscriber hears of the key \(name)") }
        if event == "del" { subscription.heardDeletions.insert(name) }
        if event == "set" || event == "expire" && key.event == "expired" { return }
        if event == key.event, cluster.instant() > key.earliest { return }
        clients.doubt("\(name) has not had the event \(event)", since: key.begin, needsDeadlines: key.event != "del")
    }

    /// All replicas serve again. A subscriber that is still connected must have all messages, and all deletions.
    func finish() {
        for (number, later) in overtaken.sorted(by: <) where messages[number].isAcknowledged {
            clients.doubt("message \(later) comes before \(number)", since: messages[number].begin)
        }
        guard let subscription else { return }
        var hasDeleted = false
        removeKey(expires: false) { hasDeleted = true }
        _ = cluster.run(atMost: 15_000) { hasDeleted }
        func missedDeletion() -> (key: String, value: Key)? {
            keys.filter {
                $1.isDeleted && $1.begin > subscription.confirmedAt && !subscription.heardDeletions.contains($0)
            }
            .min { $0.value.begin < $1.value.begin }
        }
        func isComplete() -> Bool { missed(by: subscription) { _ in true } == nil && missedDeletion() == nil }
        if cluster.run(atMost: 15_000, until: { isComplete() || !subscription.connection.isOpen }) { return }
        // Only an answer shows that the connection has lost no packet.
        guard clients.call([["PING"]], on: subscription.connection) != [.lost], subscription.connection.isOpen else {
            return
        }
        if let missed = missed(by: subscription, where: { _ in true }) {
            clients.doubt("a subscriber never gets message \(missed)", since: messages[missed].begin)
        } else if let (name, key) = missedDeletion() {
            clients.doubt("a subscriber does not hear of the deletion of \(name)", since: key.begin)
        }
    }
}
