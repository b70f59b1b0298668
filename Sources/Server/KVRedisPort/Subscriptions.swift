internal import KVCore
internal import KVEventLoop
internal import KVRedis
internal import KVSharding
internal import KVWire

/// The Pub/Sub channels of one connection. PUBLISH stores each message as a short-lived record under its channel's key
/// prefix, and a subscription polls that prefix with Watch requests.
final class Subscriptions {
    private struct Channel {
        let name: [UInt8]
        let partition: RedisPartition
        var watch: WatchRequest
        /// The key of the last message. The keys of a channel's messages ascend.
        var lastKey: [UInt8] = []
        var answeredAt = SteadyClock().now
    }

    /// The channel on which Redis Sentinel announces failovers. The port generates its messages itself.
    private static let switchMaster = Array("+switch-master".utf8)
    /// How long a subscriber may go without a Watch response. Messages expire after this time, so it could miss some.
    private static let maxLagMilliseconds: UInt64 = 10_000
    private static let gap = ErrorReply("ERR this subscriber has fallen behind, and may have missed messages")

    private let client: Client
    /// The id of each channel's pending request, by which unsubscribing cancels it.
    @exclusivity(unchecked) private var calls: [[UInt8]: UInt32] = [:]
    /// The last announced master address of each database, or nil without a subscription to `switchMaster`.
    @exclusivity(unchecked) private var masters: [NodeAddress?]?

    init(_ client: Client) { self.client = client }

    var isEmpty: Bool { calls.isEmpty && !followsPrimaries }
    var followsPrimaries: Bool { masters != nil }
    private var names: [[UInt8]] { calls.keys + (followsPrimaries ? [Self.switchMaster] : []) }

    /// Subscribes to the channels. Each is confirmed only after its Watch has begun, so the client gets every message
    /// that is published after the confirmation.
    func subscribe(to names: ArraySlice<[UInt8]>, _ database: Database) {
        var names = names
        while let name = names.popFirst() {
            if name == Self.switchMaster {
                masters = masters ?? client.port.discovery.masters
            } else if calls[name] == nil {
                return begin(name, in: database) { self.subscribe(to: names, database) }
            }
            confirm("subscribe", name)
        }
    }

    func unsubscribe(from named: [[UInt8]]) {
        if named.isEmpty, isEmpty { confirm("unsubscribe", nil) }
        for name in named.isEmpty ? names : named {
            remove(name)
            confirm("unsubscribe", name)
        }
    }

    func removeAll() { names.forEach(remove) }

    func announceNewPrimaries() {
        guard let previous = masters, client.isKnown else { return }
        let current = client.port.discovery.masters
        masters = current
        for database in current.indices {
            guard let old = previous[database], let new = current[database], old != new else { continue }
            for name in client.port.discovery.masterNames(of: database) {
                push(Array("\(name) \(old.host) \(old.port) \(new.host) \(new.port)".utf8), to: Self.switchMaster)
            }
        }
    }

    private func remove(_ name: [UInt8]) {
        if name == Self.switchMaster { masters = nil }
        if let id = calls.removeValue(forKey: name) { client.calls.cancel(id) }
    }

    private func begin(_ name: [UInt8], in database: Database, then next: @escaping () -> Void) {
        database.learnLayout { [self] in
            let partition = database.partition(slot: name.hashSlot)
            let space = RecordSpace.message.prefix(in: partition)
            let watch = WatchRequest(key: space + RecordSpace.messagePrefix(ofChannel: name), isPrefix: true)
            database.send(watch) { [self] answer in
                confirm("subscribe", name, isNew: true)
                deliver(answer, of: Channel(name: name, partition: partition, watch: watch))
                next()
            }
        }
    }

    private func poll(_ channel: Channel, isDelayed: Bool = false) {
        calls[channel.name] = client.calls.send(channel.watch, for: .subscription, isDelayed: isDelayed) { [self] in
            guard SteadyClock().now < channel.answeredAt + Self.maxLagMilliseconds else { return end(Self.gap) }
            switch $0 {
            case .success(let answer): deliver(answer, of: channel)
            case .failure(let error):
                let reply = ErrorReply(error, mayHaveWritten: false)
                reply.isOutage ? poll(channel, isDelayed: true) : end(reply)
            }
        }
    }

    private func deliver(_ answer: WatchResponse, of channel: Channel) {
        if answer.beginAgain { return end(Self.gap) }
        var channel = channel
        for change in answer.changes.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let isNew = channel.lastKey.lexicographicallyPrecedes(change.key)
            if change.deleted, !isNew || channel.lastKey.isEmpty { continue }
            // End the subscription, because a message has expired before it was delivered, or has arrived out of order.
            if change.deleted || !isNew { return end(Self.gap) }
            push(change.value, to: channel.name)
            channel.lastKey = change.key
        }
        (channel.watch.cursor, channel.answeredAt) = (answer.cursor, SteadyClock().now)
        answer.changes.isEmpty && !channel.partition.isSharded ? checkLayout(of: channel) : poll(channel)
    }

    /// Ends the subscription if the database has become sharded, and polls again otherwise. Sharding changes the prefix
    /// of new messages, so the old Watch would stay silent forever.
    private func checkLayout(of channel: Channel) {
        let probe = RunRequest(database: channel.partition.database, readOnly: true)
        calls[channel.name] = client.calls.send(probe, for: .subscription) { [self] in
            if case .failure(let error) = $0, error.reason == .shardedDatabase { end(Self.gap) } else { poll(channel) }
        }
    }

    /// Closes the connection. A RESP3 client gets no error, because it could mistake that for the reply to a command.
    private func end(_ error: ErrorReply) { client.close(with: client.resp3 ? nil : error) }

    private func push(_ message: [UInt8], to name: [UInt8]) {
        client.reply.push(3)
        client.reply.bulk("message")
        client.reply.bulk(name)
        client.reply.bulk(message)
    }

    private func confirm(_ kind: String, _ name: [UInt8]?, isNew: Bool = false) {
        client.reply.push(3)
        client.reply.bulk(kind)
        if let name { client.reply.bulk(name) } else { client.reply.null() }
        client.reply.integer(calls.count + (followsPrimaries ? 1 : 0) + (isNew ? 1 : 0))
    }
}
