import KVRedis

/// The subscriptions at one node, grouped by what their subscribers may read.
struct SubscriberCounts {
    private struct Group {
        var channels: [Subscriber.Topic: Int] = [:]
        var patterns: [Subscriber.Topic: Int] = [:]
    }

    /// What PUBLISH finds for a channel.
    struct Matches {
        var count = 0
        /// The patterns that begin like the channel, and so may match it.
        var candidates: [(pattern: [UInt8], count: Int)] = []
        var examinedCount = 0
    }

    private var groups: [[[UInt8]]: Group] = [:]

    var isEmpty: Bool { groups.isEmpty }
    var channelCount: Int { groups.values.reduce(0) { $0 + $1.channels.count } }
    var patternCount: Int { groups.values.reduce(0) { $0 + $1.patterns.count } }

    var all: [Subscriber] {
        groups.flatMap { prefixes, group in
            (Array(group.channels.keys) + group.patterns.keys).map { Subscriber($0, readPrefixes: prefixes) }
        }
    }

    /// The number of such subscriptions.
    subscript(subscriber: Subscriber) -> Int {
        get {
            let group = groups[subscriber.readPrefixes]
            return group?.channels[subscriber.topic] ?? group?.patterns[subscriber.topic] ?? 0
        }
        set {
            var group = groups.removeValue(forKey: subscriber.readPrefixes) ?? Group()
            switch subscriber.topic {
            case .channel: group.channels[subscriber.topic] = newValue > 0 ? newValue : nil
            case .pattern: group.patterns[subscriber.topic] = newValue > 0 ? newValue : nil
            }
            if !group.channels.isEmpty || !group.patterns.isEmpty { groups[subscriber.readPrefixes] = group }
        }
    }

    /// Adds the subscriptions whose subscribers may read a channel of a database.
    func find(_ channel: Bytes, in database: Int, _ matches: inout Matches) {
        if isEmpty { return }
        let aclKey = RecordSpace.aclPrefix(of: database) + channel
        let topic = Subscriber.Topic(channel: channel)
        for (prefixes, group) in groups where prefixes.contains(where: { aclKey.starts(with: $0) }) {
            matches.count += group.channels[topic] ?? 0
            matches.examinedCount += 1 + group.patterns.count
            for case (.pattern(let pattern), let count) in group.patterns
            where channel.starts(with: pattern.lazy.prefix { !"*?[\\".utf8.contains($0) }) {
                matches.candidates.append((pattern, count))
            }
        }
    }
}
