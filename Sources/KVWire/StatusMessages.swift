internal import CKeyValueProto

package struct GetStatusRequest: RequestMessage, ConvertedMessage {
    package typealias Response = GetStatusResponse
    package static let method = Method.getStatus

    package init() {}

    static var unpackC: UnpackFunction<Kv__GetStatusRequest> { kv__get_status_request__unpack }
    init(_ message: Kv__GetStatusRequest) {}
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GetStatusRequest> {
        builder.make(kv__get_status_request__init)
    }
}

/// What a node does with a shard.
package enum ShardState: UInt32, Sendable {
    case absent = 0
    /// Copies the shard: written, not read yet.
    case joining = 1
    /// A member of the view: answers requests.
    case serving = 2
    /// A member that the map does not want any more: serves until the others have the shard.
    case leaving = 3
    /// The map wants it here, and it can't join yet.
    case waiting = 4
}

package struct ShardStatus: Sendable, Hashable {
    package var shard: Int
    package var state: ShardState
    package var keys: UInt64
    /// Bytes of keys and values.
    package var bytes: UInt64
    package var tombstones: UInt64
    package var copiedKeys: UInt64 = 0
    package var copiedBytes: UInt64 = 0
    package var source: String = ""
    /// Waiting: for these nodes.
    package var awaited: [String] = []
    /// The number of the newest view that the node knows; 0 = none.
    package var view: UInt64 = 0
    package var members: [View.Member] = []
    package var joining: [View.Member] = []
    /// How long it has been copying; 0 = it is not.
    package var copyElapsedMilliseconds: UInt64 = 0
    /// The digest of the shard's live records.
    package var digest: UInt64 = 0

    package init(shard: Int, state: ShardState, keys: UInt64 = 0, bytes: UInt64 = 0, tombstones: UInt64 = 0) {
        self.shard = shard
        self.state = state
        self.keys = keys
        self.bytes = bytes
        self.tombstones = tombstones
    }
}

/// The use of a server's connections, and of their memory.
package struct ConnectionUsage: Sendable, Hashable {
    package var count = 0
    package var limit = 0
    /// How many of `limit` are kept for other nodes and operators.
    package var reserved = 0
    /// The memory of incomplete requests and unread answers.
    package var bytes = 0
    package var limitBytes = 0
    /// Connections that ended for the memory that they held, since the server's start.
    package var endedForMemory = 0
    /// Clients that found no room, since the server's start.
    package var turnedAway = 0

    package init() {}
}

package struct GetStatusResponse: ConvertedMessage, Hashable {
    package var node: String
    package var serverVersion: String
    package var mapEpoch: UInt64
    package var shardCount: Int
    package var uptimeMilliseconds: UInt64
    package var memoryBytes: UInt64
    /// 0 = unlimited.
    package var memoryLimitBytes: UInt64
    /// The shards that the node holds in any state.
    package var shards: [ShardStatus]
    /// Why the newest shard map was refused; empty = it is in force.
    package var mapError: String
    package var isDraining: Bool
    /// The cluster's identifier.
    package var cluster: String
    /// Where the views are kept.
    package var registry: String
    /// What an operator should know of, in words, with the command that helps.
    package var problems: [String]
    /// Past events that need no action now.
    package var notices: [String]
    package var connections = ConnectionUsage()

    package init(
        node: String = "",
        serverVersion: String = "",
        mapEpoch: UInt64 = 0,
        shardCount: Int = 0,
        uptimeMilliseconds: UInt64 = 0,
        memoryBytes: UInt64 = 0,
        memoryLimitBytes: UInt64 = 0,
        shards: [ShardStatus] = [],
        mapError: String = "",
        isDraining: Bool = false,
        cluster: String = "",
        registry: String = "",
        problems: [String] = [],
        notices: [String] = []
    ) {
        self.node = node
        self.serverVersion = serverVersion
        self.mapEpoch = mapEpoch
        self.shardCount = shardCount
        self.uptimeMilliseconds = uptimeMilliseconds
        self.memoryBytes = memoryBytes
        self.memoryLimitBytes = memoryLimitBytes
        self.shards = shards
        self.mapError = mapError
        self.isDraining = isDraining
        self.cluster = cluster
        self.registry = registry
        self.problems = problems
        self.notices = notices
    }

    static var unpackC: UnpackFunction<Kv__GetStatusResponse> { kv__get_status_response__unpack }

    init(_ message: Kv__GetStatusResponse) {
        self.init(
            node: String(cString: message.node),
            serverVersion: String(cString: message.server_version),
            mapEpoch: message.map_epoch,
            shardCount: Int(message.num_shards),
            uptimeMilliseconds: message.uptime_ms,
            memoryBytes: message.memory_bytes,
            memoryLimitBytes: message.memory_limit_bytes,
            shards: (0..<message.n_shards).map { index in
                let shard = message.shards[index]!.pointee
                var status = ShardStatus(
                    shard: Int(shard.shard),
                    state: ShardState(rawValue: shard.state.rawValue) ?? .absent,
                    keys: shard.keys,
                    bytes: shard.bytes,
                    tombstones: shard.tombstones
                )
                status.copiedKeys = shard.copied_keys
                status.copiedBytes = shard.copied_bytes
                status.source = String(cString: shard.source)
                status.awaited = (0..<shard.n_awaited).map { String(cString: shard.awaited[$0]!) }
                status.view = shard.epoch
                status.members = (0..<shard.n_members).map { View.Member(shard.members[$0]!.pointee) }
                status.joining = (0..<shard.n_joining).map { View.Member(shard.joining[$0]!.pointee) }
                status.copyElapsedMilliseconds = shard.copy_elapsed_ms
                status.digest = shard.digest
                return status
            },
            mapError: String(cString: message.map_error),
            isDraining: message.draining != 0,
            cluster: String(cString: message.cluster),
            registry: String(cString: message.registry),
            problems: (0..<message.n_problems).map { String(cString: message.problems[$0]!) },
            notices: (0..<message.n_notices).map { String(cString: message.notices[$0]!) }
        )
        if let connections = message.connections { self.connections = ConnectionUsage(connections.pointee) }
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GetStatusResponse> {
        let message = builder.make(kv__get_status_response__init)
        message.pointee.node = builder.text(node)
        message.pointee.server_version = builder.text(serverVersion)
        message.pointee.map_epoch = mapEpoch
        message.pointee.num_shards = Int32(truncatingIfNeeded: shardCount)
        message.pointee.uptime_ms = uptimeMilliseconds
        message.pointee.memory_bytes = memoryBytes
        message.pointee.memory_limit_bytes = memoryLimitBytes
        message.pointee.map_error = builder.text(mapError)
        message.pointee.draining = isDraining ? 1 : 0
        message.pointee.cluster = builder.text(cluster)
        message.pointee.registry = builder.text(registry)
        (message.pointee.n_problems, message.pointee.problems) = builder.list(problems, builder.text)
        (message.pointee.n_notices, message.pointee.notices) = builder.list(notices, builder.text)
        if connections != ConnectionUsage() { message.pointee.connections = connections.message(in: builder) }
        (message.pointee.n_shards, message.pointee.shards) = builder.list(shards) { shard in
            let status = builder.make(kv__shard_status__init)
            status.pointee.shard = Int32(truncatingIfNeeded: shard.shard)
            status.pointee.state = Kv__ShardState(shard.state.rawValue)
            status.pointee.keys = shard.keys
            status.pointee.bytes = shard.bytes
            status.pointee.tombstones = shard.tombstones
            status.pointee.copied_keys = shard.copiedKeys
            status.pointee.copied_bytes = shard.copiedBytes
            status.pointee.source = builder.text(shard.source)
            (status.pointee.n_awaited, status.pointee.awaited) = builder.list(shard.awaited, builder.text)
            status.pointee.epoch = shard.view
            (status.pointee.n_members, status.pointee.members) = builder.list(shard.members) {
                $0.message(in: builder)
            }
            (status.pointee.n_joining, status.pointee.joining) = builder.list(shard.joining) {
                $0.message(in: builder)
            }
            status.pointee.copy_elapsed_ms = shard.copyElapsedMilliseconds
            status.pointee.digest = shard.digest
            return status
        }
        return message
    }
}

extension ConnectionUsage {
    fileprivate init(_ message: Kv__ConnectionUsage) {
        count = Int(message.count)
        limit = Int(message.limit)
        reserved = Int(message.reserved)
        bytes = Int(clamping: message.bytes)
        limitBytes = Int(clamping: message.limit_bytes)
        endedForMemory = Int(clamping: message.ended_for_memory)
        turnedAway = Int(clamping: message.turned_away)
    }

    fileprivate func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__ConnectionUsage> {
        let message = builder.make(kv__connection_usage__init)
        message.pointee.count = UInt32(clamping: count)
        message.pointee.limit = UInt32(clamping: limit)
        message.pointee.reserved = UInt32(clamping: reserved)
        message.pointee.bytes = UInt64(clamping: bytes)
        message.pointee.limit_bytes = UInt64(clamping: limitBytes)
        message.pointee.ended_for_memory = UInt64(clamping: endedForMemory)
        message.pointee.turned_away = UInt64(clamping: turnedAway)
        return message
    }
}
