import KVRedisCommands

/// The subscriptions at one node, grouped by which messages their subscribers get.
struct SubscriberCounts {
    /// The patterns that have the same text before their first wildcard.
    struct Patterns {
        private(set) var counts: [[UInt8]: Int] = [:]
        private(set) var total = 0

        fileprivate mutating func set(_ pattern: [UInt8], to count: Int) {
            total += max(0, count) - (counts[pattern] ?? 0)
            counts[pattern] = count > 0 ? count : nil
        }
    }

    private struct Group {
        var channels: [Subscriber.Topic: Int] = [:]
        /// By the length of their start, and by that start. So PUBLISH never sees those that begin differently.
        var patterns: [Int: [[UInt8]: Patterns]] = [:]

        var allPatterns: [Patterns] { patterns.values.flatMap(\.values) }

        mutating func set(_ pattern: [UInt8], to count: Int) {
            let start = SubscriberCounts.start(of: pattern)
            patterns[start.count, default: [:]][start, default: Patterns()].set(pattern, to: count)
            if patterns[start.count]?[start]?.total == 0 { patterns[start.count]?[start] = nil }
            if patterns[start.count]?.isEmpty == true { patterns[start.count] = nil }
        }
    }

    /// What PUBLISH finds for a channel.
    struct Matches {
        var count = 0
        /// The patterns that begin like the channel, and so may match it.
        var candidates: [Patterns] = []
        var lookupCount = 0
    }

    private var groups: [Listener: Group] = [:]

    var isEmpty: Bool { groups.isEmpty }

    var all: [Subscriber] {
        groups.flatMap { listener, group in
            let patterns = group.allPatterns.flatMap(\.counts.keys).map(Subscriber.Topic.pattern)
            return (Array(group.channels.keys) + patterns).map { Subscriber($0, for: listener) }
        }
    }

    /// The number of such subscriptions.
    subscript(subscriber: Subscriber) -> Int {
        get {
            guard let group = groups[subscriber.listener] else { return 0 }
            guard case .pattern(let pattern) = subscriber.topic else { return group.channels[subscriber.topic] ?? 0 }
            let start = Self.start(of: pattern)
            return group.patterns[start.count]?[start]?.counts[pattern] ?? 0
        }
        set {
            var group = groups.removeValue(forKey: subscriber.listener) ?? Group()
            switch subscriber.topic {
            case .channel: group.channels[subscriber.topic] = newValue > 0 ? newValue : nil
            case .pattern(let pattern): group.set(pattern, to: newValue)
            }
            if !group.channels.isEmpty || !group.patterns.isEmpty { groups[subscriber.listener] = group }
        }
    }

    /// Adds the subscriptions that get a message on a channel of a database.
    func find(_ channel: Bytes, in database: Int, scope: MessageScope, _ matches: inout Matches) {
        if isEmpty { return }
        let topic = Subscriber.Topic(channel: channel)
        for (listener, group) in groups
        where listener.mayRead(channel, in: database) && scope.includes(listener, on: channel) {
            matches.count += group.channels[topic] ?? 0
            matches.lookupCount += 1 + group.patterns.count
            for (length, patterns) in group.patterns where length <= channel.count {
                if let found = patterns[Array(channel.part(0..<length))] { matches.candidates.append(found) }
            }
        }
    }

    /// The text before a pattern's first wildcard. Its length is limited, and so is the number of lookups.
    private static func start(of pattern: [UInt8]) -> [UInt8] {
        Array(pattern.prefix(64).prefix { !"*?[\\".utf8.contains($0) })
    }
}
