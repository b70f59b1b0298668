internal import KVCore

/// A subscription, as far as PUBLISH must know it in order to count it. Equal subscriptions share one counter.
package struct Subscriber: Hashable, Sendable {
    package enum Topic: Hashable, Sendable {
        /// Every node keeps every subscription, so a channel is known only by its hash, which is never 0.
        case channel(hash: UInt64)
        case pattern([UInt8])

        package init(channel: Bytes) { self = .channel(hash: max(1, RoutingHash.fingerprint(channel))) }
    }

    package let topic: Topic
    package let listener: Listener

    package init(_ topic: Topic, for listener: Listener) {
        self.topic = topic
        self.listener = listener
    }
}

/// Where a Redis port records what all nodes must know of its subscribers. A Watch of `Feed.reports` is answered once
/// they know it. Any thread may call these methods.
package protocol SubscriberRegistry: Sendable {
    func add(_ subscriber: Subscriber)
    func remove(_ subscriber: Subscriber)
    /// Removes the subscriptions of a closed connection. Many of them end in the background, so that no loop stalls.
    func removeSoon(_ subscribers: [Subscriber])

    /// The value that a caller has last given to `notify-keyspace-events` in a database, at any node.
    func eventLetters(of caller: String, in database: Int) -> String?
    func setEventLetters(_ letters: String, of caller: String, in database: Int)
}
