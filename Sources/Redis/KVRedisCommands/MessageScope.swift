import KVRedisKeys
internal import KVWire

/// The databases whose subscribers get a published message: those in which its sender may write to the channel.
///
/// The key of the message's record has the scope, in two bytes that are zero if there is no restriction.
package struct MessageScope: Equatable, Sendable {
    package static let everywhere = MessageScope(excluded: 0)
    /// The channel on which Redis Sentinel announces failovers.
    package static let switchMaster = Array("+switch-master".utf8)

    /// Bit N is set if the message must not enter database N.
    let excluded: UInt16

    private init(excluded: UInt16) { self.excluded = excluded }

    package init(including isIncluded: (_ database: Int) -> Bool) {
        excluded = (0..<RedisPartition.databaseCount).reduce(0) { isIncluded($1) ? $0 : $0 | 1 << UInt16($1) }
    }

    /// - Parameter key: that of a record in `RecordSpace.message`.
    package init(ofMessage key: [UInt8]) { excluded = key.dropLast(2).suffix(2).reduce(0) { $0 << 8 | UInt16($1) } }

    /// Whether the scope includes a listener. One that may not read the channel in its selected database is not in that
    /// database: many libraries subscribe without SELECT.
    package func includes(_ listener: Listener, on channel: some Sequence<UInt8>) -> Bool {
        guard let database = listener.database, excluded >> UInt16(database) & 1 == 1 else { return true }
        return !listener.mayRead(channel, in: database)
    }

    /// Whether only the server sends messages on a channel, as on those of key events and failovers.
    package static func isReserved(_ channel: some Collection<UInt8>) -> Bool {
        channel.starts(with: "__keyspace@".utf8) || channel.starts(with: "__keyevent@".utf8)
            || channel.elementsEqual(switchMaster)
    }
}

/// What decides which messages of its channels a connection gets.
package struct Listener: Hashable, Sendable {
    /// What it may read, as prefixes of an ACL. The channel `news` of database 1 is `{db1}:news` there.
    package let readPrefixes: [[UInt8]]
    /// The database that it had selected when it subscribed.
    package let database: Int?

    package init(readPrefixes: [[UInt8]], database: Int? = nil) {
        self.readPrefixes = readPrefixes
        self.database = database
    }

    package func mayRead(_ channel: some Sequence<UInt8>, in database: Int) -> Bool {
        let key = RecordSpace.aclPrefix(of: database) + channel
        return readPrefixes.contains { key.starts(with: $0) }
    }
}
