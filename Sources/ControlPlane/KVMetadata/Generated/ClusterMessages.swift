// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

package import CClusterProto
package import CProtobufC
package import KVCore
package import KVWire

package struct GetStatusRequest: GeneratedMessage, Hashable {
    /// Ask for `load` too.
    package var withLoad: Bool
    /// The node whose status is wanted; the recipient forwards the request to it. The default is the recipient itself.
    package var node: String
    /// Ask for the `details` of events, and for `token_uses`. It is ignored without the permission administer.
    package var withDetails: Bool

    package init(
        withLoad: Bool = false,
        node: String = "",
        withDetails: Bool = false
    ) {
        self.withLoad = withLoad
        self.node = node
        self.withDetails = withDetails
    }

    package init(_ message: Kv__GetStatusRequest) {
        self.withLoad = message.with_load != 0
        self.node = String(cString: message.node!)
        self.withDetails = message.with_details != 0
    }

    package var maxEncodedBytes: Int {
        var count = 13
        count += self.node.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetStatusRequest {
        var message = Kv__GetStatusRequest()
        kv__get_status_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetStatusRequest {
        var message = Self.blank
        message.with_load = self.withLoad ? 1 : 0
        message.node = arena.text(self.node)
        message.with_details = self.withDetails ? 1 : 0
        return message
    }
}

package struct GetStatusResponse: GeneratedMessage, Hashable {
    package var node: String
    package var serverVersion: String
    package var mapEpoch: UInt64
    package var shardCount: Int
    package var uptimeMilliseconds: UInt64
    package var memoryBytes: UInt64
    /// The memory that records may use, or 0 if there is no limit.
    package var memoryLimitBytes: UInt64
    package var shards: [ShardStatus]
    /// Why the newest shard map was rejected. It is empty if that map is in force.
    package var mapError: String
    /// The server is shutting down.
    package var isDraining: Bool
    /// The cluster's identifier.
    package var cluster: String
    /// Where the views are kept: a directory, or etcd's addresses.
    package var registry: String
    package var connections: ConnectionUsage?
    /// The problems that this node knows by itself. Problems of other nodes and of the network follow from `peers`.
    package var problems: [ProblemReport]
    package var peers: [PeerStatus]
    /// The last five minutes, the oldest sample first.
    package var load: [LoadSample]
    /// The cluster's settings, as this node knows them.
    package var settings: SettingsReport?
    /// A breakdown of the memory that counts against --max-memory. memory_bytes is the sum of the records and the
    /// tombstones.
    package var memoryParts: [MemoryPart]
    /// The value of --max-memory, or 0 if there is no limit. memory_limit_bytes is the share that records may take.
    package var memoryBudgetBytes: Int
    /// The planner places the shards, and not a map file.
    package var isPlanned: Bool
    /// The node has a data directory.
    package var hasDisk: Bool
    /// The voting members of etcd at this node's last probe. The list is empty if the registry is a directory, or they are
    /// unknown.
    package var etcdMembers: [EtcdMember]
    /// The Redis databases that have records at this node.
    package var databases: [DatabaseMemory]
    /// Always true. Without it, release 0.5.0 refuses `redis protect` and `redis shard`.
    package var servesChanges: Bool
    /// The ordinary Redis databases in which this node has executed commands that a sharded one would refuse.
    package var crossSlotUses: [CrossSlotUse]
    /// The ordinary Redis databases in which this node's Redis port has taken pipelines that sharding would slow down.
    package var crossSlotPipelines: [CrossSlotPipelines]
    package var tokens: TokensInForce?
    /// What this node has witnessed since its start. Several nodes may report the same event.
    package var events: [EventReport]
    /// The node's time, in milliseconds since 1970.
    package var wallMilliseconds: UInt64
    /// Absent in the first seconds.
    package var host: HostUsage?
    /// The node refuses calls that name a key in the layout that its Redis database does not have.
    package var enforcesLayouts: Bool
    /// What the shards of which this node is the primary say about the layouts of the Redis databases.
    package var layouts: [LayoutReport]
    /// The node fills in ShardStatus.lost_ranges, and records repairs.
    package var reportsLostRanges: Bool
    /// A hash of the --tls-ca file with which the process has started. It is empty if there is none.
    package var authorityFingerprint: String
    /// The entries of the access list. They are reported only for `with_details`.
    package var tokenUses: [TokenUse]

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
        connections: ConnectionUsage? = nil,
        problems: [ProblemReport] = [],
        peers: [PeerStatus] = [],
        load: [LoadSample] = [],
        settings: SettingsReport? = nil,
        memoryParts: [MemoryPart] = [],
        memoryBudgetBytes: Int = 0,
        isPlanned: Bool = false,
        hasDisk: Bool = false,
        etcdMembers: [EtcdMember] = [],
        databases: [DatabaseMemory] = [],
        servesChanges: Bool = false,
        crossSlotUses: [CrossSlotUse] = [],
        crossSlotPipelines: [CrossSlotPipelines] = [],
        tokens: TokensInForce? = nil,
        events: [EventReport] = [],
        wallMilliseconds: UInt64 = 0,
        host: HostUsage? = nil,
        enforcesLayouts: Bool = false,
        layouts: [LayoutReport] = [],
        reportsLostRanges: Bool = false,
        authorityFingerprint: String = "",
        tokenUses: [TokenUse] = []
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
        self.connections = connections
        self.problems = problems
        self.peers = peers
        self.load = load
        self.settings = settings
        self.memoryParts = memoryParts
        self.memoryBudgetBytes = memoryBudgetBytes
        self.isPlanned = isPlanned
        self.hasDisk = hasDisk
        self.etcdMembers = etcdMembers
        self.databases = databases
        self.servesChanges = servesChanges
        self.crossSlotUses = crossSlotUses
        self.crossSlotPipelines = crossSlotPipelines
        self.tokens = tokens
        self.events = events
        self.wallMilliseconds = wallMilliseconds
        self.host = host
        self.enforcesLayouts = enforcesLayouts
        self.layouts = layouts
        self.reportsLostRanges = reportsLostRanges
        self.authorityFingerprint = authorityFingerprint
        self.tokenUses = tokenUses
    }

    package init(_ message: Kv__GetStatusResponse) {
        self.node = String(cString: message.node!)
        self.serverVersion = String(cString: message.server_version!)
        self.mapEpoch = message.map_epoch
        self.shardCount = Int(clamping: message.num_shards)
        self.uptimeMilliseconds = message.uptime_ms
        self.memoryBytes = message.memory_bytes
        self.memoryLimitBytes = message.memory_limit_bytes
        self.shards = UnsafeBufferPointer(start: message.shards, count: message.n_shards).map { ShardStatus($0!.pointee) }
        self.mapError = String(cString: message.map_error!)
        self.isDraining = message.draining != 0
        self.cluster = String(cString: message.cluster!)
        self.registry = String(cString: message.registry!)
        self.connections = message.connections == nil ? nil : ConnectionUsage(message.connections!.pointee)
        self.problems = UnsafeBufferPointer(start: message.problems, count: message.n_problems).map { ProblemReport($0!.pointee) }
        self.peers = UnsafeBufferPointer(start: message.peers, count: message.n_peers).map { PeerStatus($0!.pointee) }
        self.load = UnsafeBufferPointer(start: message.load, count: message.n_load).map { LoadSample($0!.pointee) }
        self.settings = message.settings == nil ? nil : SettingsReport(message.settings!.pointee)
        self.memoryParts = UnsafeBufferPointer(start: message.memory_parts, count: message.n_memory_parts).map { MemoryPart($0!.pointee) }
        self.memoryBudgetBytes = Int(clamping: message.memory_budget_bytes)
        self.isPlanned = message.is_planned != 0
        self.hasDisk = message.has_disk != 0
        self.etcdMembers = UnsafeBufferPointer(start: message.etcd_members, count: message.n_etcd_members).map { EtcdMember($0!.pointee) }
        self.databases = UnsafeBufferPointer(start: message.databases, count: message.n_databases).map { DatabaseMemory($0!.pointee) }
        self.servesChanges = message.serves_changes != 0
        self.crossSlotUses = UnsafeBufferPointer(start: message.cross_slot_uses, count: message.n_cross_slot_uses).map { CrossSlotUse($0!.pointee) }
        self.crossSlotPipelines = UnsafeBufferPointer(start: message.cross_slot_pipelines, count: message.n_cross_slot_pipelines).map { CrossSlotPipelines($0!.pointee) }
        self.tokens = message.tokens == nil ? nil : TokensInForce(message.tokens!.pointee)
        self.events = UnsafeBufferPointer(start: message.events, count: message.n_events).map { EventReport($0!.pointee) }
        self.wallMilliseconds = message.wall_ms
        self.host = message.host == nil ? nil : HostUsage(message.host!.pointee)
        self.enforcesLayouts = message.enforces_layouts != 0
        self.layouts = UnsafeBufferPointer(start: message.layouts, count: message.n_layouts).map { LayoutReport($0!.pointee) }
        self.reportsLostRanges = message.reports_lost_ranges != 0
        self.authorityFingerprint = String(cString: message.authority_fingerprint!)
        self.tokenUses = UnsafeBufferPointer(start: message.token_uses, count: message.n_token_uses).map { TokenUse($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 244
        count += self.node.utf8.count
        count += self.serverVersion.utf8.count
        count += 7 * self.shards.count
        for element in self.shards { count += element.maxEncodedBytes }
        count += self.mapError.utf8.count
        count += self.cluster.utf8.count
        count += self.registry.utf8.count
        count += self.connections?.maxEncodedBytes ?? 0
        count += 7 * self.problems.count
        for element in self.problems { count += element.maxEncodedBytes }
        count += 7 * self.peers.count
        for element in self.peers { count += element.maxEncodedBytes }
        count += 7 * self.load.count
        for element in self.load { count += element.maxEncodedBytes }
        count += self.settings?.maxEncodedBytes ?? 0
        count += 7 * self.memoryParts.count
        for element in self.memoryParts { count += element.maxEncodedBytes }
        count += 7 * self.etcdMembers.count
        for element in self.etcdMembers { count += element.maxEncodedBytes }
        count += 7 * self.databases.count
        for element in self.databases { count += element.maxEncodedBytes }
        count += 7 * self.crossSlotUses.count
        for element in self.crossSlotUses { count += element.maxEncodedBytes }
        count += 7 * self.crossSlotPipelines.count
        for element in self.crossSlotPipelines { count += element.maxEncodedBytes }
        count += self.tokens?.maxEncodedBytes ?? 0
        count += 7 * self.events.count
        for element in self.events { count += element.maxEncodedBytes }
        count += self.host?.maxEncodedBytes ?? 0
        count += 7 * self.layouts.count
        for element in self.layouts { count += element.maxEncodedBytes }
        count += self.authorityFingerprint.utf8.count
        count += 7 * self.tokenUses.count
        for element in self.tokenUses { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetStatusResponse {
        var message = Kv__GetStatusResponse()
        kv__get_status_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetStatusResponse {
        var message = Self.blank
        message.node = arena.text(self.node)
        message.server_version = arena.text(self.serverVersion)
        message.map_epoch = self.mapEpoch
        message.num_shards = Int32(clamping: self.shardCount)
        message.uptime_ms = self.uptimeMilliseconds
        message.memory_bytes = self.memoryBytes
        message.memory_limit_bytes = self.memoryLimitBytes
        message.n_shards = self.shards.count
        message.shards = arena.list(self.shards) { element, arena in element.stored(in: &arena) }
        message.map_error = arena.text(self.mapError)
        message.draining = self.isDraining ? 1 : 0
        message.cluster = arena.text(self.cluster)
        message.registry = arena.text(self.registry)
        message.connections = self.connections?.stored(in: &arena)
        message.n_problems = self.problems.count
        message.problems = arena.list(self.problems) { element, arena in element.stored(in: &arena) }
        message.n_peers = self.peers.count
        message.peers = arena.list(self.peers) { element, arena in element.stored(in: &arena) }
        message.n_load = self.load.count
        message.load = arena.list(self.load) { element, arena in element.stored(in: &arena) }
        message.settings = self.settings?.stored(in: &arena)
        message.n_memory_parts = self.memoryParts.count
        message.memory_parts = arena.list(self.memoryParts) { element, arena in element.stored(in: &arena) }
        message.memory_budget_bytes = UInt64(clamping: self.memoryBudgetBytes)
        message.is_planned = self.isPlanned ? 1 : 0
        message.has_disk = self.hasDisk ? 1 : 0
        message.n_etcd_members = self.etcdMembers.count
        message.etcd_members = arena.list(self.etcdMembers) { element, arena in element.stored(in: &arena) }
        message.n_databases = self.databases.count
        message.databases = arena.list(self.databases) { element, arena in element.stored(in: &arena) }
        message.serves_changes = self.servesChanges ? 1 : 0
        message.n_cross_slot_uses = self.crossSlotUses.count
        message.cross_slot_uses = arena.list(self.crossSlotUses) { element, arena in element.stored(in: &arena) }
        message.n_cross_slot_pipelines = self.crossSlotPipelines.count
        message.cross_slot_pipelines = arena.list(self.crossSlotPipelines) { element, arena in element.stored(in: &arena) }
        message.tokens = self.tokens?.stored(in: &arena)
        message.n_events = self.events.count
        message.events = arena.list(self.events) { element, arena in element.stored(in: &arena) }
        message.wall_ms = self.wallMilliseconds
        message.host = self.host?.stored(in: &arena)
        message.enforces_layouts = self.enforcesLayouts ? 1 : 0
        message.n_layouts = self.layouts.count
        message.layouts = arena.list(self.layouts) { element, arena in element.stored(in: &arena) }
        message.reports_lost_ranges = self.reportsLostRanges ? 1 : 0
        message.authority_fingerprint = arena.text(self.authorityFingerprint)
        message.n_token_uses = self.tokenUses.count
        message.token_uses = arena.list(self.tokenUses) { element, arena in element.stored(in: &arena) }
        return message
    }
}

/// The keys of a Redis database in each layout. Those in the layout that is not in force are stranded.
package struct LayoutReport: GeneratedMessage, Hashable {
    package var database: Int
    /// The node is the primary of the database's layout record, and no sharding is unfinished.
    package var isSettled: Bool
    package var isSharded: Bool
    package var unshardedKeys: UInt64
    /// It is 0 if the node knows that the database is sharded.
    package var slotKeys: UInt64

    package init(
        database: Int = 0,
        isSettled: Bool = false,
        isSharded: Bool = false,
        unshardedKeys: UInt64 = 0,
        slotKeys: UInt64 = 0
    ) {
        self.database = database
        self.isSettled = isSettled
        self.isSharded = isSharded
        self.unshardedKeys = unshardedKeys
        self.slotKeys = slotKeys
    }

    package init(_ message: Kv__LayoutReport) {
        self.database = Int(clamping: message.database)
        self.isSettled = message.is_settled != 0
        self.isSharded = message.is_sharded != 0
        self.unshardedKeys = message.unsharded_keys
        self.slotKeys = message.slot_keys
    }

    package var maxEncodedBytes: Int {
        37
    }

    @inline(__always)
    static var blank: Kv__LayoutReport {
        var message = Kv__LayoutReport()
        kv__layout_report__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__LayoutReport {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.is_settled = self.isSettled ? 1 : 0
        message.is_sharded = self.isSharded ? 1 : 0
        message.unsharded_keys = self.unshardedKeys
        message.slot_keys = self.slotKeys
        return message
    }
}

/// Something that has happened. It never has a key or a value. docs/guides/monitor.md lists the kinds.
package struct EventReport: GeneratedMessage, Hashable {
    package var kind: String
    /// The node to which it happened.
    package var node: String
    /// Tells the events of one kind apart, such as the cause of a failover.
    package var topic: String
    package var text: String
    /// The text for administrators, if that says more: the names of tokens, and the addresses of clients.
    package var details: String
    /// How long ago it began, and for how long it has lasted.
    package var ageMilliseconds: UInt64
    package var durationMilliseconds: UInt64
    package var isOngoing: Bool
    /// How often it has happened in that time.
    package var count: Int

    package init(
        kind: String = "",
        node: String = "",
        topic: String = "",
        text: String = "",
        details: String = "",
        ageMilliseconds: UInt64 = 0,
        durationMilliseconds: UInt64 = 0,
        isOngoing: Bool = false,
        count: Int = 0
    ) {
        self.kind = kind
        self.node = node
        self.topic = topic
        self.text = text
        self.details = details
        self.ageMilliseconds = ageMilliseconds
        self.durationMilliseconds = durationMilliseconds
        self.isOngoing = isOngoing
        self.count = count
    }

    package init(_ message: Kv__EventReport) {
        self.kind = String(cString: message.kind!)
        self.node = String(cString: message.node!)
        self.topic = String(cString: message.topic!)
        self.text = String(cString: message.text!)
        self.details = String(cString: message.details!)
        self.ageMilliseconds = message.age_ms
        self.durationMilliseconds = message.duration_ms
        self.isOngoing = message.is_ongoing != 0
        self.count = Int(clamping: message.count)
    }

    package var maxEncodedBytes: Int {
        var count = 65
        count += self.kind.utf8.count
        count += self.node.utf8.count
        count += self.topic.utf8.count
        count += self.text.utf8.count
        count += self.details.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__EventReport {
        var message = Kv__EventReport()
        kv__event_report__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__EventReport {
        var message = Self.blank
        message.kind = arena.text(self.kind)
        message.node = arena.text(self.node)
        message.topic = arena.text(self.topic)
        message.text = arena.text(self.text)
        message.details = arena.text(self.details)
        message.age_ms = self.ageMilliseconds
        message.duration_ms = self.durationMilliseconds
        message.is_ongoing = self.isOngoing ? 1 : 0
        message.count = UInt32(clamping: self.count)
        return message
    }
}

/// A node's disk and CPU, in the last few seconds.
package struct HostUsage: GeneratedMessage, Hashable {
    /// The file system of the data directory. Both are 0 if there is none.
    package var diskBytes: UInt64
    package var diskFreeBytes: UInt64
    /// The mean time of the log's flushes, or 0 if no write has waited for one.
    package var flushMicroseconds: Int
    /// The share of the time in which the busiest event loop has worked.
    package var busyPercent: Int

    package init(
        diskBytes: UInt64 = 0,
        diskFreeBytes: UInt64 = 0,
        flushMicroseconds: Int = 0,
        busyPercent: Int = 0
    ) {
        self.diskBytes = diskBytes
        self.diskFreeBytes = diskFreeBytes
        self.flushMicroseconds = flushMicroseconds
        self.busyPercent = busyPercent
    }

    package init(_ message: Kv__HostUsage) {
        self.diskBytes = message.disk_bytes
        self.diskFreeBytes = message.disk_free_bytes
        self.flushMicroseconds = Int(clamping: message.flush_microseconds)
        self.busyPercent = Int(clamping: message.busy_percent)
    }

    package var maxEncodedBytes: Int {
        34
    }

    @inline(__always)
    static var blank: Kv__HostUsage {
        var message = Kv__HostUsage()
        kv__host_usage__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__HostUsage {
        var message = Self.blank
        message.disk_bytes = self.diskBytes
        message.disk_free_bytes = self.diskFreeBytes
        message.flush_microseconds = UInt32(clamping: self.flushMicroseconds)
        message.busy_percent = UInt32(clamping: self.busyPercent)
        return message
    }
}

/// Identifies the access list by which a node admits its clients.
package struct TokensInForce: GeneratedMessage, Hashable {
    /// A hash of the list, without its comments and its order. It is empty if the node runs without --tokens.
    package var fingerprint: String
    /// The list has changed in the last few seconds, so other nodes may not have read their files yet.
    package var isNew: Bool

    package init(
        fingerprint: String = "",
        isNew: Bool = false
    ) {
        self.fingerprint = fingerprint
        self.isNew = isNew
    }

    package init(_ message: Kv__TokensInForce) {
        self.fingerprint = String(cString: message.fingerprint!)
        self.isNew = message.is_new != 0
    }

    package var maxEncodedBytes: Int {
        var count = 10
        count += self.fingerprint.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__TokensInForce {
        var message = Kv__TokensInForce()
        kv__tokens_in_force__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__TokensInForce {
        var message = Self.blank
        message.fingerprint = arena.text(self.fingerprint)
        message.is_new = self.isNew ? 1 : 0
        return message
    }
}

/// How clients have used a token or a certificate at one node, since the node's start.
package struct TokenUse: GeneratedMessage, Hashable {
    /// The first 8 bytes of the hash by which the credential would be revoked.
    package var credential: UInt64
    /// How long ago it was last presented or made a call, in steps of a second. It is 0 if that has not happened.
    package var ageMilliseconds: UInt64
    /// The open connections that have presented it.
    package var connections: Int
    /// The node knows that it is revoked, whether or not its file lists it.
    package var isRevoked: Bool

    package init(
        credential: UInt64 = 0,
        ageMilliseconds: UInt64 = 0,
        connections: Int = 0,
        isRevoked: Bool = false
    ) {
        self.credential = credential
        self.ageMilliseconds = ageMilliseconds
        self.connections = connections
        self.isRevoked = isRevoked
    }

    package init(_ message: Kv__TokenUse) {
        self.credential = message.credential
        self.ageMilliseconds = message.age_ms
        self.connections = Int(clamping: message.connections)
        self.isRevoked = message.is_revoked != 0
    }

    package var maxEncodedBytes: Int {
        30
    }

    @inline(__always)
    static var blank: Kv__TokenUse {
        var message = Kv__TokenUse()
        kv__token_use__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__TokenUse {
        var message = Self.blank
        message.credential = self.credential
        message.age_ms = self.ageMilliseconds
        message.connections = UInt32(clamping: self.connections)
        message.is_revoked = self.isRevoked ? 1 : 0
        return message
    }
}

/// The commands, transactions and scripts with keys of several hash slots, since the node's start.
package struct CrossSlotUse: GeneratedMessage, Hashable {
    package var database: Int
    package var count: UInt64
    /// The last one's name in lowercase, which is "multi" for a transaction, and how long ago it ran.
    package var command: String
    package var ageMilliseconds: UInt64

    package init(
        database: Int = 0,
        count: UInt64 = 0,
        command: String = "",
        ageMilliseconds: UInt64 = 0
    ) {
        self.database = database
        self.count = count
        self.command = command
        self.ageMilliseconds = ageMilliseconds
    }

    package init(_ message: Kv__CrossSlotUse) {
        self.database = Int(clamping: message.database)
        self.count = message.count
        self.command = String(cString: message.command!)
        self.ageMilliseconds = message.age_ms
    }

    package var maxEncodedBytes: Int {
        var count = 34
        count += self.command.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__CrossSlotUse {
        var message = Kv__CrossSlotUse()
        kv__cross_slot_use__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__CrossSlotUse {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.count = self.count
        message.command = arena.text(self.command)
        message.age_ms = self.ageMilliseconds
        return message
    }
}

/// The pipelines whose writes to several hash slots have shared one flush, since the node's start.
package struct CrossSlotPipelines: GeneratedMessage, Hashable {
    package var database: Int
    package var count: UInt64
    /// The most writes of one such pipeline. A transaction counts as one.
    package var maxWrites: Int
    /// How long ago the last one ran.
    package var ageMilliseconds: UInt64

    package init(
        database: Int = 0,
        count: UInt64 = 0,
        maxWrites: Int = 0,
        ageMilliseconds: UInt64 = 0
    ) {
        self.database = database
        self.count = count
        self.maxWrites = maxWrites
        self.ageMilliseconds = ageMilliseconds
    }

    package init(_ message: Kv__CrossSlotPipelines) {
        self.database = Int(clamping: message.database)
        self.count = message.count
        self.maxWrites = Int(clamping: message.max_writes)
        self.ageMilliseconds = message.age_ms
    }

    package var maxEncodedBytes: Int {
        34
    }

    @inline(__always)
    static var blank: Kv__CrossSlotPipelines {
        var message = Kv__CrossSlotPipelines()
        kv__cross_slot_pipelines__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__CrossSlotPipelines {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.count = self.count
        message.max_writes = UInt32(clamping: self.maxWrites)
        message.age_ms = self.ageMilliseconds
        return message
    }
}

package struct EtcdMember: GeneratedMessage, Hashable {
    /// In hexadecimal, as etcdctl prints it.
    package var id: String
    /// The member's name, or its id if it has never started.
    package var name: String
    /// HOST:PORT.
    package var address: String
    /// Why the member does not count for etcd's quorum. It is empty if the member is healthy.
    package var failure: String
    /// No address of this node's --registry leads to the member.
    package var isUnlisted: Bool

    package init(
        id: String = "",
        name: String = "",
        address: String = "",
        failure: String = "",
        isUnlisted: Bool = false
    ) {
        self.id = id
        self.name = name
        self.address = address
        self.failure = failure
        self.isUnlisted = isUnlisted
    }

    package init(_ message: Kv__EtcdMember) {
        self.id = String(cString: message.id!)
        self.name = String(cString: message.name!)
        self.address = String(cString: message.address!)
        self.failure = String(cString: message.failure!)
        self.isUnlisted = message.is_unlisted != 0
    }

    package var maxEncodedBytes: Int {
        var count = 31
        count += self.id.utf8.count
        count += self.name.utf8.count
        count += self.address.utf8.count
        count += self.failure.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__EtcdMember {
        var message = Kv__EtcdMember()
        kv__etcd_member__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__EtcdMember {
        var message = Self.blank
        message.id = arena.text(self.id)
        message.name = arena.text(self.name)
        message.address = arena.text(self.address)
        message.failure = arena.text(self.failure)
        message.is_unlisted = self.isUnlisted ? 1 : 0
        return message
    }
}

/// Something that an operator should know of. docs/reference/problems.md lists the kinds.
package struct ProblemReport: GeneratedMessage, Hashable {
    package var kind: String
    /// "critical", "warning" or "notice".
    package var severity: String
    /// What the summary is about: "nodes", "shards", or "none" if it is a whole sentence.
    package var subject: String
    package var nodes: [String]
    package var shards: [Int]
    package var summary: String
    package var remedy: String

    package init(
        kind: String = "",
        severity: String = "",
        subject: String = "",
        nodes: [String] = [],
        shards: [Int] = [],
        summary: String = "",
        remedy: String = ""
    ) {
        self.kind = kind
        self.severity = severity
        self.subject = subject
        self.nodes = nodes
        self.shards = shards
        self.summary = summary
        self.remedy = remedy
    }

    package init(_ message: Kv__ProblemReport) {
        self.kind = String(cString: message.kind!)
        self.severity = String(cString: message.severity!)
        self.subject = String(cString: message.subject!)
        self.nodes = UnsafeBufferPointer(start: message.nodes, count: message.n_nodes).map { String(cString: $0!) }
        self.shards = UnsafeBufferPointer(start: message.shards, count: message.n_shards).map { Int(clamping: $0) }
        self.summary = String(cString: message.summary!)
        self.remedy = String(cString: message.remedy!)
    }

    package var maxEncodedBytes: Int {
        var count = 49
        count += self.kind.utf8.count
        count += self.severity.utf8.count
        count += self.subject.utf8.count
        count += 7 * self.nodes.count
        for element in self.nodes { count += element.utf8.count }
        count += 12 * self.shards.count
        count += self.summary.utf8.count
        count += self.remedy.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ProblemReport {
        var message = Kv__ProblemReport()
        kv__problem_report__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ProblemReport {
        var message = Self.blank
        message.kind = arena.text(self.kind)
        message.severity = arena.text(self.severity)
        message.subject = arena.text(self.subject)
        message.n_nodes = self.nodes.count
        message.nodes = arena.list(self.nodes) { element, arena in arena.text(element) }
        message.n_shards = self.shards.count
        message.shards = arena.list(self.shards) { element, arena in Int32(clamping: element) }
        message.summary = arena.text(self.summary)
        message.remedy = arena.text(self.remedy)
        return message
    }
}

/// What a node observes of another node. One node cannot tell whose fault a silence is.
package struct PeerStatus: GeneratedMessage, Hashable {
    package var node: String
    /// The peer has answered the last heartbeat.
    package var isReached: Bool
    /// The peer's own heartbeats arrive at this node.
    package var isHeard: Bool
    /// The peer has answered no heartbeat for two lease periods, or has exited.
    package var isLost: Bool
    /// In the last seconds the peer has fallen silent several times, or many of its answers were slow.
    package var isUnstable: Bool
    /// The registry knows that the peer's process has exited, or the peer's host refuses connections to its port.
    package var hasEnded: Bool
    /// The link to the peer has been down for a lease period: heartbeats or replication requests get no answer. Each shard
    /// keeps only one of the link's two nodes.
    package var isDown: Bool

    package init(
        node: String = "",
        isReached: Bool = false,
        isHeard: Bool = false,
        isLost: Bool = false,
        isUnstable: Bool = false,
        hasEnded: Bool = false,
        isDown: Bool = false
    ) {
        self.node = node
        self.isReached = isReached
        self.isHeard = isHeard
        self.isLost = isLost
        self.isUnstable = isUnstable
        self.hasEnded = hasEnded
        self.isDown = isDown
    }

    package init(_ message: Kv__PeerStatus) {
        self.node = String(cString: message.node!)
        self.isReached = message.reached != 0
        self.isHeard = message.heard != 0
        self.isLost = message.lost != 0
        self.isUnstable = message.unstable != 0
        self.hasEnded = message.ended != 0
        self.isDown = message.down != 0
    }

    package var maxEncodedBytes: Int {
        var count = 25
        count += self.node.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__PeerStatus {
        var message = Kv__PeerStatus()
        kv__peer_status__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__PeerStatus {
        var message = Self.blank
        message.node = arena.text(self.node)
        message.reached = self.isReached ? 1 : 0
        message.heard = self.isHeard ? 1 : 0
        message.lost = self.isLost ? 1 : 0
        message.unstable = self.isUnstable ? 1 : 0
        message.ended = self.hasEnded ? 1 : 0
        message.down = self.isDown ? 1 : 0
        return message
    }
}

/// The requests of clients to a node in a span of some seconds.
package struct LoadSample: GeneratedMessage, Hashable {
    /// How long ago the span ended.
    package var ageMilliseconds: Int
    package var durationMilliseconds: Int
    package var requests: UInt64
    /// The latencies of a sample of the requests, or 0 if no request was timed.
    package var medianMicroseconds: Int
    package var p99Microseconds: Int
    package var memoryBytes: UInt64
    /// The ports that had calls.
    package var ports: [PortLoad]

    package init(
        ageMilliseconds: Int = 0,
        durationMilliseconds: Int = 0,
        requests: UInt64 = 0,
        medianMicroseconds: Int = 0,
        p99Microseconds: Int = 0,
        memoryBytes: UInt64 = 0,
        ports: [PortLoad] = []
    ) {
        self.ageMilliseconds = ageMilliseconds
        self.durationMilliseconds = durationMilliseconds
        self.requests = requests
        self.medianMicroseconds = medianMicroseconds
        self.p99Microseconds = p99Microseconds
        self.memoryBytes = memoryBytes
        self.ports = ports
    }

    package init(_ message: Kv__LoadSample) {
        self.ageMilliseconds = Int(clamping: message.age_ms)
        self.durationMilliseconds = Int(clamping: message.duration_ms)
        self.requests = message.requests
        self.medianMicroseconds = Int(clamping: message.median_microseconds)
        self.p99Microseconds = Int(clamping: message.p99_microseconds)
        self.memoryBytes = message.memory_bytes
        self.ports = UnsafeBufferPointer(start: message.ports, count: message.n_ports).map { PortLoad($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 55
        count += 7 * self.ports.count
        for element in self.ports { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__LoadSample {
        var message = Kv__LoadSample()
        kv__load_sample__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__LoadSample {
        var message = Self.blank
        message.age_ms = UInt32(clamping: self.ageMilliseconds)
        message.duration_ms = UInt32(clamping: self.durationMilliseconds)
        message.requests = self.requests
        message.median_microseconds = UInt32(clamping: self.medianMicroseconds)
        message.p99_microseconds = UInt32(clamping: self.p99Microseconds)
        message.memory_bytes = self.memoryBytes
        message.n_ports = self.ports.count
        message.ports = arena.list(self.ports) { element, arena in element.stored(in: &arena) }
        return message
    }
}

/// One port's share of a LoadSample.
package struct PortLoad: GeneratedMessage, Hashable {
    /// "native", "grpc" or "redis".
    package var port: String
    package var requests: UInt64
    /// The calls that the cluster could not serve, and those that it has refused for their credentials or arguments.
    package var failed: UInt64
    package var refused: UInt64
    /// The most frequent code of the failed calls, or else of the refused ones.
    package var code: String
    package var medianMicroseconds: Int
    package var p99Microseconds: Int

    package init(
        port: String = "",
        requests: UInt64 = 0,
        failed: UInt64 = 0,
        refused: UInt64 = 0,
        code: String = "",
        medianMicroseconds: Int = 0,
        p99Microseconds: Int = 0
    ) {
        self.port = port
        self.requests = requests
        self.failed = failed
        self.refused = refused
        self.code = code
        self.medianMicroseconds = medianMicroseconds
        self.p99Microseconds = p99Microseconds
    }

    package init(_ message: Kv__PortLoad) {
        self.port = String(cString: message.port!)
        self.requests = message.requests
        self.failed = message.failed
        self.refused = message.refused
        self.code = String(cString: message.code!)
        self.medianMicroseconds = Int(clamping: message.median_microseconds)
        self.p99Microseconds = Int(clamping: message.p99_microseconds)
    }

    package var maxEncodedBytes: Int {
        var count = 58
        count += self.port.utf8.count
        count += self.code.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__PortLoad {
        var message = Kv__PortLoad()
        kv__port_load__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__PortLoad {
        var message = Self.blank
        message.port = arena.text(self.port)
        message.requests = self.requests
        message.failed = self.failed
        message.refused = self.refused
        message.code = arena.text(self.code)
        message.median_microseconds = UInt32(clamping: self.medianMicroseconds)
        message.p99_microseconds = UInt32(clamping: self.p99Microseconds)
        return message
    }
}

/// One category of a server's memory use.
package struct MemoryPart: GeneratedMessage, Hashable {
    /// records, tombstones, replication, calls, waiters, connections or log.
    package var name: String
    package var bytes: Int

    package init(
        name: String = "",
        bytes: Int = 0
    ) {
        self.name = name
        self.bytes = bytes
    }

    package init(_ message: Kv__MemoryPart) {
        self.name = String(cString: message.name!)
        self.bytes = Int(clamping: message.bytes)
    }

    package var maxEncodedBytes: Int {
        var count = 17
        count += self.name.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__MemoryPart {
        var message = Kv__MemoryPart()
        kv__memory_part__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__MemoryPart {
        var message = Self.blank
        message.name = arena.text(self.name)
        message.bytes = UInt64(clamping: self.bytes)
        return message
    }
}

/// The memory that one Redis database takes at a node.
package struct DatabaseMemory: GeneratedMessage, Hashable {
    package var database: Int
    /// What counts against the database's limit: its keys, and the scripts beyond their allowance.
    package var bytes: Int
    package var messageBytes: Int
    package var scriptBytes: Int

    package init(
        database: Int = 0,
        bytes: Int = 0,
        messageBytes: Int = 0,
        scriptBytes: Int = 0
    ) {
        self.database = database
        self.bytes = bytes
        self.messageBytes = messageBytes
        self.scriptBytes = scriptBytes
    }

    package init(_ message: Kv__DatabaseMemory) {
        self.database = Int(clamping: message.database)
        self.bytes = Int(clamping: message.bytes)
        self.messageBytes = Int(clamping: message.message_bytes)
        self.scriptBytes = Int(clamping: message.script_bytes)
    }

    package var maxEncodedBytes: Int {
        37
    }

    @inline(__always)
    static var blank: Kv__DatabaseMemory {
        var message = Kv__DatabaseMemory()
        kv__database_memory__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__DatabaseMemory {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.bytes = UInt64(clamping: self.bytes)
        message.message_bytes = UInt64(clamping: self.messageBytes)
        message.script_bytes = UInt64(clamping: self.scriptBytes)
        return message
    }
}

package struct ConnectionUsage: GeneratedMessage, Hashable {
    package var count: Int
    package var limit: Int
    /// How many of `limit` are kept for other nodes and operators.
    package var reserved: Int
    /// The memory held by incomplete requests and unread responses. Above the limit, the server closes the connection that
    /// holds the most.
    package var bytes: Int
    package var limitBytes: Int
    /// Counts since the server started: connections closed for holding too much memory, and clients refused for lack of
    /// room.
    package var endedForMemory: Int
    package var turnedAway: Int

    package init(
        count: Int = 0,
        limit: Int = 0,
        reserved: Int = 0,
        bytes: Int = 0,
        limitBytes: Int = 0,
        endedForMemory: Int = 0,
        turnedAway: Int = 0
    ) {
        self.count = count
        self.limit = limit
        self.reserved = reserved
        self.bytes = bytes
        self.limitBytes = limitBytes
        self.endedForMemory = endedForMemory
        self.turnedAway = turnedAway
    }

    package init(_ message: Kv__ConnectionUsage) {
        self.count = Int(clamping: message.count)
        self.limit = Int(clamping: message.limit)
        self.reserved = Int(clamping: message.reserved)
        self.bytes = Int(clamping: message.bytes)
        self.limitBytes = Int(clamping: message.limit_bytes)
        self.endedForMemory = Int(clamping: message.ended_for_memory)
        self.turnedAway = Int(clamping: message.turned_away)
    }

    package var maxEncodedBytes: Int {
        61
    }

    @inline(__always)
    static var blank: Kv__ConnectionUsage {
        var message = Kv__ConnectionUsage()
        kv__connection_usage__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ConnectionUsage {
        var message = Self.blank
        message.count = UInt32(clamping: self.count)
        message.limit = UInt32(clamping: self.limit)
        message.reserved = UInt32(clamping: self.reserved)
        message.bytes = UInt64(clamping: self.bytes)
        message.limit_bytes = UInt64(clamping: self.limitBytes)
        message.ended_for_memory = UInt64(clamping: self.endedForMemory)
        message.turned_away = UInt64(clamping: self.turnedAway)
        return message
    }
}

package struct ShardStatus: GeneratedMessage, Hashable {
    package var shard: Int
    package var state: ShardState
    package var keys: UInt64
    package var bytes: UInt64
    /// Tombstones: the records of deleted and expired keys.
    package var tombstones: UInt64
    /// JOINING: what was copied so far, and from which node.
    package var copiedKeys: UInt64
    package var copiedBytes: UInt64
    package var source: String
    /// In the state WAITING: the nodes that the shard is waiting for.
    package var awaited: [String]
    /// The number of the newest view that the node knows, or 0 if it knows none.
    package var view: UInt64
    /// The members, the primary first.
    package var members: [View.Member]
    /// How long the replica has been copying the shard, or 0 if it is not copying.
    package var copyElapsedMilliseconds: UInt64
    /// A hash of the keys and versions of all values.
    package var digest: UInt64
    package var joining: [View.Member]
    /// After a crash of all replicas: for how much longer the shard refuses new request ids, by this node's clock.
    package var idsRefusedMilliseconds: UInt64
    /// The version of the newest write that the replica has, or 0. Members that agree on it must agree on the digest.
    package var lastVersion: Version
    /// JOINING: an estimate of the time that the copy still needs, or 0 if there is none yet.
    package var copyRemainingMilliseconds: UInt64
    /// The oldest comes first. Of those that recoveries have left, a shard remembers eight.
    package var lostRanges: [LostRange]

    package init(
        shard: Int = 0,
        state: ShardState = .absent,
        keys: UInt64 = 0,
        bytes: UInt64 = 0,
        tombstones: UInt64 = 0,
        copiedKeys: UInt64 = 0,
        copiedBytes: UInt64 = 0,
        source: String = "",
        awaited: [String] = [],
        view: UInt64 = 0,
        members: [View.Member] = [],
        copyElapsedMilliseconds: UInt64 = 0,
        digest: UInt64 = 0,
        joining: [View.Member] = [],
        idsRefusedMilliseconds: UInt64 = 0,
        lastVersion: Version = .none,
        copyRemainingMilliseconds: UInt64 = 0,
        lostRanges: [LostRange] = []
    ) {
        self.shard = shard
        self.state = state
        self.keys = keys
        self.bytes = bytes
        self.tombstones = tombstones
        self.copiedKeys = copiedKeys
        self.copiedBytes = copiedBytes
        self.source = source
        self.awaited = awaited
        self.view = view
        self.members = members
        self.copyElapsedMilliseconds = copyElapsedMilliseconds
        self.digest = digest
        self.joining = joining
        self.idsRefusedMilliseconds = idsRefusedMilliseconds
        self.lastVersion = lastVersion
        self.copyRemainingMilliseconds = copyRemainingMilliseconds
        self.lostRanges = lostRanges
    }

    package init(_ message: Kv__ShardStatus) {
        self.shard = Int(clamping: message.shard)
        self.state = ShardState(message.state)
        self.keys = message.keys
        self.bytes = message.bytes
        self.tombstones = message.tombstones
        self.copiedKeys = message.copied_keys
        self.copiedBytes = message.copied_bytes
        self.source = String(cString: message.source!)
        self.awaited = UnsafeBufferPointer(start: message.awaited, count: message.n_awaited).map { String(cString: $0!) }
        self.view = message.epoch
        self.members = UnsafeBufferPointer(start: message.members, count: message.n_members).map { View.Member($0!.pointee) }
        self.copyElapsedMilliseconds = message.copy_elapsed_ms
        self.digest = message.digest
        self.joining = UnsafeBufferPointer(start: message.joining, count: message.n_joining).map { View.Member($0!.pointee) }
        self.idsRefusedMilliseconds = message.ids_refused_ms
        self.lastVersion = Version(rawValue: message.last_version)
        self.copyRemainingMilliseconds = message.copy_remaining_ms
        self.lostRanges = UnsafeBufferPointer(start: message.lost_ranges, count: message.n_lost_ranges).map { LostRange($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 161
        count += self.source.utf8.count
        count += 7 * self.awaited.count
        for element in self.awaited { count += element.utf8.count }
        count += 7 * self.members.count
        for element in self.members { count += element.maxEncodedBytes }
        count += 7 * self.joining.count
        for element in self.joining { count += element.maxEncodedBytes }
        count += 7 * self.lostRanges.count
        for element in self.lostRanges { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__ShardStatus {
        var message = Kv__ShardStatus()
        kv__shard_status__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ShardStatus {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.state = Kv__ShardState(UInt32(self.state.rawValue))
        message.keys = self.keys
        message.bytes = self.bytes
        message.tombstones = self.tombstones
        message.copied_keys = self.copiedKeys
        message.copied_bytes = self.copiedBytes
        message.source = arena.text(self.source)
        message.n_awaited = self.awaited.count
        message.awaited = arena.list(self.awaited) { element, arena in arena.text(element) }
        message.epoch = self.view
        message.n_members = self.members.count
        message.members = arena.list(self.members) { element, arena in element.stored(in: &arena) }
        message.copy_elapsed_ms = self.copyElapsedMilliseconds
        message.digest = self.digest
        message.n_joining = self.joining.count
        message.joining = arena.list(self.joining) { element, arena in element.stored(in: &arena) }
        message.ids_refused_ms = self.idsRefusedMilliseconds
        message.last_version = self.lastVersion.rawValue
        message.copy_remaining_ms = self.copyRemainingMilliseconds
        message.n_lost_ranges = self.lostRanges.count
        message.lost_ranges = arena.list(self.lostRanges) { element, arena in element.stored(in: &arena) }
        return message
    }
}

/// The versions that a shard has given up in a recovery, or that precede its first view.
package struct LostRange: GeneratedMessage, Hashable {
    /// The range has the versions above `position` whose view is below `view`.
    package var position: Version
    package var view: UInt64
    /// The view that has recorded a completed repair of the range, or 0.
    package var repairedIn: UInt64
    /// The shard reports this loss, because no operator has acknowledged it.
    package var isReported: Bool
    /// With `repaired_in`: the last position of the backups that the repair was given.
    package var repairedThrough: Version

    package init(
        position: Version = .none,
        view: UInt64 = 0,
        repairedIn: UInt64 = 0,
        isReported: Bool = false,
        repairedThrough: Version = .none
    ) {
        self.position = position
        self.view = view
        self.repairedIn = repairedIn
        self.isReported = isReported
        self.repairedThrough = repairedThrough
    }

    package init(_ message: Kv__LostRange) {
        self.position = Version(rawValue: message.position)
        self.view = message.view
        self.repairedIn = message.repaired_in
        self.isReported = message.is_reported != 0
        self.repairedThrough = Version(rawValue: message.repaired_through)
    }

    package var maxEncodedBytes: Int {
        43
    }

    @inline(__always)
    static var blank: Kv__LostRange {
        var message = Kv__LostRange()
        kv__lost_range__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__LostRange {
        var message = Self.blank
        message.position = self.position.rawValue
        message.view = self.view
        message.repaired_in = self.repairedIn
        message.is_reported = self.isReported ? 1 : 0
        message.repaired_through = self.repairedThrough.rawValue
        return message
    }
}

/// Asks which keys and clients cause a node's load. It needs the permission administer, and read to see keys.
package struct GetTopRequest: GeneratedMessage, Hashable {
    /// As in GetStatusRequest.
    package var node: String

    package init(
        node: String = ""
    ) {
        self.node = node
    }

    package init(_ message: Kv__GetTopRequest) {
        self.node = String(cString: message.node!)
    }

    package var maxEncodedBytes: Int {
        var count = 7
        count += self.node.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetTopRequest {
        var message = Kv__GetTopRequest()
        kv__get_top_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopRequest {
        var message = Self.blank
        message.node = arena.text(self.node)
        return message
    }
}

/// Estimates from samples. The sum over all nodes counts each request and each record once. Keys are cut off after 128
/// bytes. Each thread of the node has its own rows of keys and clients, so add up equal ones.
package struct GetTopResponse: GeneratedMessage, Hashable {
    /// The rate of client requests to this node in the last ten seconds, followed by the busiest keys and clients.
    package var requestsPerSecond: Double
    package var keys: [GetTopResponse.Key]
    package var clients: [GetTopResponse.Client]
    /// The memory of the records in the shards of which this node is the primary, and its largest parts.
    package var recordBytes: UInt64
    package var prefixes: [GetTopResponse.Prefix]
    package var slowRequests: [GetTopResponse.SlowRequest]
    /// The Lua scripts that have exceeded a limit in the last ten minutes.
    package var failedScripts: [GetTopResponse.FailedScript]
    /// Keys and prefixes that the caller may not read are left out.
    package var hidesKeys: Bool

    package init(
        requestsPerSecond: Double = 0,
        keys: [GetTopResponse.Key] = [],
        clients: [GetTopResponse.Client] = [],
        recordBytes: UInt64 = 0,
        prefixes: [GetTopResponse.Prefix] = [],
        slowRequests: [GetTopResponse.SlowRequest] = [],
        failedScripts: [GetTopResponse.FailedScript] = [],
        hidesKeys: Bool = false
    ) {
        self.requestsPerSecond = requestsPerSecond
        self.keys = keys
        self.clients = clients
        self.recordBytes = recordBytes
        self.prefixes = prefixes
        self.slowRequests = slowRequests
        self.failedScripts = failedScripts
        self.hidesKeys = hidesKeys
    }

    package init(_ message: Kv__GetTopResponse) {
        self.requestsPerSecond = message.requests_per_second
        self.keys = UnsafeBufferPointer(start: message.keys, count: message.n_keys).map { GetTopResponse.Key($0!.pointee) }
        self.clients = UnsafeBufferPointer(start: message.clients, count: message.n_clients).map { GetTopResponse.Client($0!.pointee) }
        self.recordBytes = message.record_bytes
        self.prefixes = UnsafeBufferPointer(start: message.prefixes, count: message.n_prefixes).map { GetTopResponse.Prefix($0!.pointee) }
        self.slowRequests = UnsafeBufferPointer(start: message.slow_requests, count: message.n_slow_requests).map { GetTopResponse.SlowRequest($0!.pointee) }
        self.failedScripts = UnsafeBufferPointer(start: message.failed_scripts, count: message.n_failed_scripts).map { GetTopResponse.FailedScript($0!.pointee) }
        self.hidesKeys = message.hides_keys != 0
    }

    package var maxEncodedBytes: Int {
        var count = 58
        count += 7 * self.keys.count
        for element in self.keys { count += element.maxEncodedBytes }
        count += 7 * self.clients.count
        for element in self.clients { count += element.maxEncodedBytes }
        count += 7 * self.prefixes.count
        for element in self.prefixes { count += element.maxEncodedBytes }
        count += 7 * self.slowRequests.count
        for element in self.slowRequests { count += element.maxEncodedBytes }
        count += 7 * self.failedScripts.count
        for element in self.failedScripts { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetTopResponse {
        var message = Kv__GetTopResponse()
        kv__get_top_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopResponse {
        var message = Self.blank
        message.requests_per_second = self.requestsPerSecond
        message.n_keys = self.keys.count
        message.keys = arena.list(self.keys) { element, arena in element.stored(in: &arena) }
        message.n_clients = self.clients.count
        message.clients = arena.list(self.clients) { element, arena in element.stored(in: &arena) }
        message.record_bytes = self.recordBytes
        message.n_prefixes = self.prefixes.count
        message.prefixes = arena.list(self.prefixes) { element, arena in element.stored(in: &arena) }
        message.n_slow_requests = self.slowRequests.count
        message.slow_requests = arena.list(self.slowRequests) { element, arena in element.stored(in: &arena) }
        message.n_failed_scripts = self.failedScripts.count
        message.failed_scripts = arena.list(self.failedScripts) { element, arena in element.stored(in: &arena) }
        message.hides_keys = self.hidesKeys ? 1 : 0
        return message
    }
}

extension GetTopResponse {
    package struct Key: GeneratedMessage, Hashable {
        package var key: [UInt8]
        /// A hash of the whole key, which distinguishes keys that were truncated.
        package var hash: UInt64
        package var requestsPerSecond: Double
        /// The share of requests_per_second that are writes.
        package var writesPerSecond: Double

        package init(
            key: [UInt8] = [],
            hash: UInt64 = 0,
            requestsPerSecond: Double = 0,
            writesPerSecond: Double = 0
        ) {
            self.key = key
            self.hash = hash
            self.requestsPerSecond = requestsPerSecond
            self.writesPerSecond = writesPerSecond
        }

        package init(_ message: Kv__GetTopResponse__Key) {
            self.key = [UInt8](message.key.view)
            self.hash = message.hash
            self.requestsPerSecond = message.requests_per_second
            self.writesPerSecond = message.writes_per_second
        }

        package var maxEncodedBytes: Int {
            var count = 37
            count += self.key.count
            return count
        }

        @inline(__always)
        static var blank: Kv__GetTopResponse__Key {
            var message = Kv__GetTopResponse__Key()
            kv__get_top_response__key__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopResponse__Key {
            var message = Self.blank
            message.key = arena.bytes(self.key)
            message.hash = self.hash
            message.requests_per_second = self.requestsPerSecond
            message.writes_per_second = self.writesPerSecond
            return message
        }
    }
}

extension GetTopResponse {
    package struct Client: GeneratedMessage, Hashable {
        /// The name in --tokens; "(none)", or "(cluster)" for another node.
        package var token: String
        package var address: String
        package var requestsPerSecond: Double
        /// The seconds that an event loop spends on this client in each second, also for what other nodes forward.
        package var loopShare: Double

        package init(
            token: String = "",
            address: String = "",
            requestsPerSecond: Double = 0,
            loopShare: Double = 0
        ) {
            self.token = token
            self.address = address
            self.requestsPerSecond = requestsPerSecond
            self.loopShare = loopShare
        }

        package init(_ message: Kv__GetTopResponse__Client) {
            self.token = String(cString: message.token!)
            self.address = String(cString: message.address!)
            self.requestsPerSecond = message.requests_per_second
            self.loopShare = message.loop_share
        }

        package var maxEncodedBytes: Int {
            var count = 34
            count += self.token.utf8.count
            count += self.address.utf8.count
            return count
        }

        @inline(__always)
        static var blank: Kv__GetTopResponse__Client {
            var message = Kv__GetTopResponse__Client()
            kv__get_top_response__client__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopResponse__Client {
            var message = Self.blank
            message.token = arena.text(self.token)
            message.address = arena.text(self.address)
            message.requests_per_second = self.requestsPerSecond
            message.loop_share = self.loopShare
            return message
        }
    }
}

extension GetTopResponse {
    package struct Prefix: GeneratedMessage, Hashable {
        package var prefix: [UInt8]
        /// The size of all records with this prefix, including those also listed under a longer prefix.
        package var bytes: UInt64

        package init(
            prefix: [UInt8] = [],
            bytes: UInt64 = 0
        ) {
            self.prefix = prefix
            self.bytes = bytes
        }

        package init(_ message: Kv__GetTopResponse__Prefix) {
            self.prefix = [UInt8](message.prefix.view)
            self.bytes = message.bytes
        }

        package var maxEncodedBytes: Int {
            var count = 17
            count += self.prefix.count
            return count
        }

        @inline(__always)
        static var blank: Kv__GetTopResponse__Prefix {
            var message = Kv__GetTopResponse__Prefix()
            kv__get_top_response__prefix__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopResponse__Prefix {
            var message = Self.blank
            message.prefix = arena.bytes(self.prefix)
            message.bytes = self.bytes
            return message
        }
    }
}

extension GetTopResponse {
    package struct SlowRequest: GeneratedMessage, Hashable {
        package var method: String
        /// Empty if the request does not name exactly one key.
        package var key: [UInt8]
        package var token: String
        package var address: String
        /// How long ago the request finished, and how long it took.
        package var ageMilliseconds: UInt64
        package var durationMilliseconds: UInt64
        /// "loop", "replica" or "disk"; or "itself" if the request has kept the loop busy for that long.
        package var waitedFor: String

        package init(
            method: String = "",
            key: [UInt8] = [],
            token: String = "",
            address: String = "",
            ageMilliseconds: UInt64 = 0,
            durationMilliseconds: UInt64 = 0,
            waitedFor: String = ""
        ) {
            self.method = method
            self.key = key
            self.token = token
            self.address = address
            self.ageMilliseconds = ageMilliseconds
            self.durationMilliseconds = durationMilliseconds
            self.waitedFor = waitedFor
        }

        package init(_ message: Kv__GetTopResponse__SlowRequest) {
            self.method = String(cString: message.method!)
            self.key = [UInt8](message.key.view)
            self.token = String(cString: message.token!)
            self.address = String(cString: message.address!)
            self.ageMilliseconds = message.age_ms
            self.durationMilliseconds = message.duration_ms
            self.waitedFor = String(cString: message.waited_for!)
        }

        package var maxEncodedBytes: Int {
            var count = 55
            count += self.method.utf8.count
            count += self.key.count
            count += self.token.utf8.count
            count += self.address.utf8.count
            count += self.waitedFor.utf8.count
            return count
        }

        @inline(__always)
        static var blank: Kv__GetTopResponse__SlowRequest {
            var message = Kv__GetTopResponse__SlowRequest()
            kv__get_top_response__slow_request__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopResponse__SlowRequest {
            var message = Self.blank
            message.method = arena.text(self.method)
            message.key = arena.bytes(self.key)
            message.token = arena.text(self.token)
            message.address = arena.text(self.address)
            message.age_ms = self.ageMilliseconds
            message.duration_ms = self.durationMilliseconds
            message.waited_for = arena.text(self.waitedFor)
            return message
        }
    }
}

extension GetTopResponse {
    package struct FailedScript: GeneratedMessage, Hashable {
        package var sha: String
        /// The name of the limit that it has exceeded.
        package var limit: String
        /// The largest collection that it has read, or else its largest key. Empty if it has none.
        package var key: [UInt8]

        package init(
            sha: String = "",
            limit: String = "",
            key: [UInt8] = []
        ) {
            self.sha = sha
            self.limit = limit
            self.key = key
        }

        package init(_ message: Kv__GetTopResponse__FailedScript) {
            self.sha = String(cString: message.sha!)
            self.limit = String(cString: message.limit!)
            self.key = [UInt8](message.key.view)
        }

        package var maxEncodedBytes: Int {
            var count = 21
            count += self.sha.utf8.count
            count += self.limit.utf8.count
            count += self.key.count
            return count
        }

        @inline(__always)
        static var blank: Kv__GetTopResponse__FailedScript {
            var message = Kv__GetTopResponse__FailedScript()
            kv__get_top_response__failed_script__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetTopResponse__FailedScript {
            var message = Self.blank
            message.sha = arena.text(self.sha)
            message.limit = arena.text(self.limit)
            message.key = arena.bytes(self.key)
            return message
        }
    }
}

/// The settings that all nodes of a cluster share.
package struct SettingsReport: GeneratedMessage, Hashable {
    /// The durability level of all writes. It is never UNSPECIFIED.
    package var durability: DurabilityLevel
    /// The limits of new writes. Larger keys and values that are stored already stay usable.
    package var maxKeyBytes: Int
    package var maxValueBytes: Int
    /// Of two answers, the one with the greater revision is newer.
    package var revision: UInt64
    /// The time up to which backups can restore all shards, in milliseconds since 1970, or 0 if none was recorded.
    package var lastBackupMilliseconds: UInt64
    /// The format of all that the nodes store and send to each other.
    package var format: Int
    /// The Redis databases that have a memory limit.
    package var databaseLimits: [DatabaseLimit]
    /// The Redis databases that refuse FLUSHDB and FLUSHALL.
    package var protectedDatabases: [Int]
    /// Backups are continuous, so last_backup_ms should be under five minutes old.
    package var continuousBackups: Bool
    /// The earliest time that the series of backups can restore, in milliseconds since 1970, or 0 if it is unknown.
    package var firstBackupMilliseconds: UInt64
    /// The series keeps less history than it is configured to.
    package var recoveryWindowShort: Bool
    /// The Redis databases that are sharded.
    package var shardedDatabases: [Int]
    /// The nodes that last started with a release without GetStatusResponse.enforces_layouts.
    package var nodesIgnoringLayouts: [String]
    /// The series has no room to keep the backups from before a loss beside new good ones.
    package var backupVolumeTight: Bool
    /// The Redis databases that renew TTLs with slack.
    package var databaseSlacks: [DatabaseSlack]

    package init(
        durability: DurabilityLevel = .sameLevel,
        maxKeyBytes: Int = 0,
        maxValueBytes: Int = 0,
        revision: UInt64 = 0,
        lastBackupMilliseconds: UInt64 = 0,
        format: Int = 0,
        databaseLimits: [DatabaseLimit] = [],
        protectedDatabases: [Int] = [],
        continuousBackups: Bool = false,
        firstBackupMilliseconds: UInt64 = 0,
        recoveryWindowShort: Bool = false,
        shardedDatabases: [Int] = [],
        nodesIgnoringLayouts: [String] = [],
        backupVolumeTight: Bool = false,
        databaseSlacks: [DatabaseSlack] = []
    ) {
        self.durability = durability
        self.maxKeyBytes = maxKeyBytes
        self.maxValueBytes = maxValueBytes
        self.revision = revision
        self.lastBackupMilliseconds = lastBackupMilliseconds
        self.format = format
        self.databaseLimits = databaseLimits
        self.protectedDatabases = protectedDatabases
        self.continuousBackups = continuousBackups
        self.firstBackupMilliseconds = firstBackupMilliseconds
        self.recoveryWindowShort = recoveryWindowShort
        self.shardedDatabases = shardedDatabases
        self.nodesIgnoringLayouts = nodesIgnoringLayouts
        self.backupVolumeTight = backupVolumeTight
        self.databaseSlacks = databaseSlacks
    }

    package init(_ message: Kv__Settings) {
        self.durability = DurabilityLevel(message.durability)
        self.maxKeyBytes = Int(clamping: message.max_key_bytes)
        self.maxValueBytes = Int(clamping: message.max_value_bytes)
        self.revision = message.revision
        self.lastBackupMilliseconds = message.last_backup_ms
        self.format = Int(clamping: message.format)
        self.databaseLimits = UnsafeBufferPointer(start: message.database_limits, count: message.n_database_limits).map { DatabaseLimit($0!.pointee) }
        self.protectedDatabases = UnsafeBufferPointer(start: message.protected_databases, count: message.n_protected_databases).map { Int(clamping: $0) }
        self.continuousBackups = message.continuous_backups != 0
        self.firstBackupMilliseconds = message.first_backup_ms
        self.recoveryWindowShort = message.recovery_window_short != 0
        self.shardedDatabases = UnsafeBufferPointer(start: message.sharded_databases, count: message.n_sharded_databases).map { Int(clamping: $0) }
        self.nodesIgnoringLayouts = UnsafeBufferPointer(start: message.nodes_ignoring_layouts, count: message.n_nodes_ignoring_layouts).map { String(cString: $0!) }
        self.backupVolumeTight = message.backup_volume_tight != 0
        self.databaseSlacks = UnsafeBufferPointer(start: message.database_slacks, count: message.n_database_slacks).map { DatabaseSlack($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 99
        count += 7 * self.databaseLimits.count
        for element in self.databaseLimits { count += element.maxEncodedBytes }
        count += 7 * self.protectedDatabases.count
        count += 7 * self.shardedDatabases.count
        count += 7 * self.nodesIgnoringLayouts.count
        for element in self.nodesIgnoringLayouts { count += element.utf8.count }
        count += 7 * self.databaseSlacks.count
        for element in self.databaseSlacks { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__Settings {
        var message = Kv__Settings()
        kv__settings__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Settings {
        var message = Self.blank
        message.durability = Kv__Durability(UInt32(self.durability.rawValue))
        message.max_key_bytes = UInt32(clamping: self.maxKeyBytes)
        message.max_value_bytes = UInt32(clamping: self.maxValueBytes)
        message.revision = self.revision
        message.last_backup_ms = self.lastBackupMilliseconds
        message.format = UInt32(clamping: self.format)
        message.n_database_limits = self.databaseLimits.count
        message.database_limits = arena.list(self.databaseLimits) { element, arena in element.stored(in: &arena) }
        message.n_protected_databases = self.protectedDatabases.count
        message.protected_databases = arena.list(self.protectedDatabases) { element, arena in UInt32(clamping: element) }
        message.continuous_backups = self.continuousBackups ? 1 : 0
        message.first_backup_ms = self.firstBackupMilliseconds
        message.recovery_window_short = self.recoveryWindowShort ? 1 : 0
        message.n_sharded_databases = self.shardedDatabases.count
        message.sharded_databases = arena.list(self.shardedDatabases) { element, arena in UInt32(clamping: element) }
        message.n_nodes_ignoring_layouts = self.nodesIgnoringLayouts.count
        message.nodes_ignoring_layouts = arena.list(self.nodesIgnoringLayouts) { element, arena in arena.text(element) }
        message.backup_volume_tight = self.backupVolumeTight ? 1 : 0
        message.n_database_slacks = self.databaseSlacks.count
        message.database_slacks = arena.list(self.databaseSlacks) { element, arena in element.stored(in: &arena) }
        return message
    }
}

/// By how much a renewed key of a Redis database may outlive its TTL, so that most renewals write nothing.
package struct DatabaseSlack: GeneratedMessage, Hashable {
    /// From 0 to 15.
    package var database: Int
    /// At most a day. 0 makes renewals exact.
    package var slackMilliseconds: Int

    package init(
        database: Int = 0,
        slackMilliseconds: Int = 0
    ) {
        self.database = database
        self.slackMilliseconds = slackMilliseconds
    }

    package init(_ message: Kv__DatabaseSlack) {
        self.database = Int(clamping: message.database)
        self.slackMilliseconds = Int(clamping: message.slack_ms)
    }

    package var maxEncodedBytes: Int {
        14
    }

    @inline(__always)
    static var blank: Kv__DatabaseSlack {
        var message = Kv__DatabaseSlack()
        kv__database_slack__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__DatabaseSlack {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.slack_ms = UInt32(clamping: self.slackMilliseconds)
        return message
    }
}

/// The most memory that a Redis database may take at each node.
package struct DatabaseLimit: GeneratedMessage, Hashable {
    /// From 0 to 15.
    package var database: Int
    /// 0 removes the limit.
    package var bytes: Int

    package init(
        database: Int = 0,
        bytes: Int = 0
    ) {
        self.database = database
        self.bytes = bytes
    }

    package init(_ message: Kv__DatabaseLimit) {
        self.database = Int(clamping: message.database)
        self.bytes = Int(clamping: message.bytes)
    }

    package var maxEncodedBytes: Int {
        17
    }

    @inline(__always)
    static var blank: Kv__DatabaseLimit {
        var message = Kv__DatabaseLimit()
        kv__database_limit__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__DatabaseLimit {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.bytes = UInt64(clamping: self.bytes)
        return message
    }
}

/// Changes the cluster's settings; a field that is 0 keeps its setting. Any node answers, once the registry has the
/// change. The other nodes follow within moments. The call fails with FAILED_PRECONDITION if a node of the cluster
/// cannot meet the settings.
package struct ChangeSettingsRequest: GeneratedMessage, Hashable {
    /// It must agree with the nodes: DURABLE if they have disks, and otherwise MEMORY.
    package var durability: DurabilityLevel
    package var maxKeyBytes: Int
    package var maxValueBytes: Int
    /// Records a good backup that began at this time, in milliseconds since 1970.
    package var lastBackupMilliseconds: UInt64
    /// It cannot be lowered.
    package var format: Int
    /// The other databases keep their limits.
    package var databaseLimits: [DatabaseLimit]
    /// The Redis databases that are to refuse flushes, and those that are to allow them again.
    package var protect: [Int]
    package var unprotect: [Int]
    /// last_backup_ms comes from continuous backups, and 0 says that they can restore nothing. From now on the times of
    /// other backups are ignored, until a request has continuous_backups_ended.
    package var continuousBackups: Bool
    package var continuousBackupsEnded: Bool
    /// These are recorded together with last_backup_ms. See Settings.
    package var firstBackupMilliseconds: UInt64
    package var recoveryWindowShort: Bool
    package var backupVolumeTight: Bool
    /// The other databases keep their slack.
    package var databaseSlacks: [DatabaseSlack]
    /// With last_backup_ms: the absolute path of the backup or series on its host. It is used in the advice after a loss.
    package var backupPath: String

    package init(
        durability: DurabilityLevel = .sameLevel,
        maxKeyBytes: Int = 0,
        maxValueBytes: Int = 0,
        lastBackupMilliseconds: UInt64 = 0,
        format: Int = 0,
        databaseLimits: [DatabaseLimit] = [],
        protect: [Int] = [],
        unprotect: [Int] = [],
        continuousBackups: Bool = false,
        continuousBackupsEnded: Bool = false,
        firstBackupMilliseconds: UInt64 = 0,
        recoveryWindowShort: Bool = false,
        backupVolumeTight: Bool = false,
        databaseSlacks: [DatabaseSlack] = [],
        backupPath: String = ""
    ) {
        self.durability = durability
        self.maxKeyBytes = maxKeyBytes
        self.maxValueBytes = maxValueBytes
        self.lastBackupMilliseconds = lastBackupMilliseconds
        self.format = format
        self.databaseLimits = databaseLimits
        self.protect = protect
        self.unprotect = unprotect
        self.continuousBackups = continuousBackups
        self.continuousBackupsEnded = continuousBackupsEnded
        self.firstBackupMilliseconds = firstBackupMilliseconds
        self.recoveryWindowShort = recoveryWindowShort
        self.backupVolumeTight = backupVolumeTight
        self.databaseSlacks = databaseSlacks
        self.backupPath = backupPath
    }

    package init(_ message: Kv__ChangeSettingsRequest) {
        self.durability = DurabilityLevel(message.durability)
        self.maxKeyBytes = Int(clamping: message.max_key_bytes)
        self.maxValueBytes = Int(clamping: message.max_value_bytes)
        self.lastBackupMilliseconds = message.last_backup_ms
        self.format = Int(clamping: message.format)
        self.databaseLimits = UnsafeBufferPointer(start: message.database_limits, count: message.n_database_limits).map { DatabaseLimit($0!.pointee) }
        self.protect = UnsafeBufferPointer(start: message.protect, count: message.n_protect).map { Int(clamping: $0) }
        self.unprotect = UnsafeBufferPointer(start: message.unprotect, count: message.n_unprotect).map { Int(clamping: $0) }
        self.continuousBackups = message.continuous_backups != 0
        self.continuousBackupsEnded = message.continuous_backups_ended != 0
        self.firstBackupMilliseconds = message.first_backup_ms
        self.recoveryWindowShort = message.recovery_window_short != 0
        self.backupVolumeTight = message.backup_volume_tight != 0
        self.databaseSlacks = UnsafeBufferPointer(start: message.database_slacks, count: message.n_database_slacks).map { DatabaseSlack($0!.pointee) }
        self.backupPath = String(cString: message.backup_path!)
    }

    package var maxEncodedBytes: Int {
        var count = 92
        count += 7 * self.databaseLimits.count
        for element in self.databaseLimits { count += element.maxEncodedBytes }
        count += 7 * self.protect.count
        count += 7 * self.unprotect.count
        count += 7 * self.databaseSlacks.count
        for element in self.databaseSlacks { count += element.maxEncodedBytes }
        count += self.backupPath.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ChangeSettingsRequest {
        var message = Kv__ChangeSettingsRequest()
        kv__change_settings_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ChangeSettingsRequest {
        var message = Self.blank
        message.durability = Kv__Durability(UInt32(self.durability.rawValue))
        message.max_key_bytes = UInt32(clamping: self.maxKeyBytes)
        message.max_value_bytes = UInt32(clamping: self.maxValueBytes)
        message.last_backup_ms = self.lastBackupMilliseconds
        message.format = UInt32(clamping: self.format)
        message.n_database_limits = self.databaseLimits.count
        message.database_limits = arena.list(self.databaseLimits) { element, arena in element.stored(in: &arena) }
        message.n_protect = self.protect.count
        message.protect = arena.list(self.protect) { element, arena in UInt32(clamping: element) }
        message.n_unprotect = self.unprotect.count
        message.unprotect = arena.list(self.unprotect) { element, arena in UInt32(clamping: element) }
        message.continuous_backups = self.continuousBackups ? 1 : 0
        message.continuous_backups_ended = self.continuousBackupsEnded ? 1 : 0
        message.first_backup_ms = self.firstBackupMilliseconds
        message.recovery_window_short = self.recoveryWindowShort ? 1 : 0
        message.backup_volume_tight = self.backupVolumeTight ? 1 : 0
        message.n_database_slacks = self.databaseSlacks.count
        message.database_slacks = arena.list(self.databaseSlacks) { element, arena in element.stored(in: &arena) }
        message.backup_path = arena.text(self.backupPath)
        return message
    }
}

/// The goals of the planner, which assigns shards to nodes.
package struct PolicyReport: GeneratedMessage, Hashable {
    /// If false, the cluster follows a map file, and the fields up to `removed` are empty.
    package var isPlanned: Bool
    package var shards: Int
    package var replicas: Int
    /// A shard with fewer members refuses writes.
    package var minMembers: Int
    /// How long a node is silent before others get its shards.
    package var replaceAfterMilliseconds: UInt64
    /// The time that is left of a pause.
    package var pausedMilliseconds: UInt64
    /// The nodes that are to have no shards.
    package var removed: [String]
    /// If the cluster follows a map file: the shard map in force, as JSON.
    package var shardMap: String

    package init(
        isPlanned: Bool = false,
        shards: Int = 0,
        replicas: Int = 0,
        minMembers: Int = 0,
        replaceAfterMilliseconds: UInt64 = 0,
        pausedMilliseconds: UInt64 = 0,
        removed: [String] = [],
        shardMap: String = ""
    ) {
        self.isPlanned = isPlanned
        self.shards = shards
        self.replicas = replicas
        self.minMembers = minMembers
        self.replaceAfterMilliseconds = replaceAfterMilliseconds
        self.pausedMilliseconds = pausedMilliseconds
        self.removed = removed
        self.shardMap = shardMap
    }

    package init(_ message: Kv__Policy) {
        self.isPlanned = message.planned != 0
        self.shards = Int(clamping: message.shards)
        self.replicas = Int(clamping: message.replicas)
        self.minMembers = Int(clamping: message.min_members)
        self.replaceAfterMilliseconds = message.replace_after_ms
        self.pausedMilliseconds = message.paused_ms
        self.removed = UnsafeBufferPointer(start: message.removed, count: message.n_removed).map { String(cString: $0!) }
        self.shardMap = String(cString: message.shard_map!)
    }

    package var maxEncodedBytes: Int {
        var count = 62
        count += 7 * self.removed.count
        for element in self.removed { count += element.utf8.count }
        count += self.shardMap.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__Policy {
        var message = Kv__Policy()
        kv__policy__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Policy {
        var message = Self.blank
        message.planned = self.isPlanned ? 1 : 0
        message.shards = UInt32(clamping: self.shards)
        message.replicas = UInt32(clamping: self.replicas)
        message.min_members = UInt32(clamping: self.minMembers)
        message.replace_after_ms = self.replaceAfterMilliseconds
        message.paused_ms = self.pausedMilliseconds
        message.n_removed = self.removed.count
        message.removed = arena.list(self.removed) { element, arena in arena.text(element) }
        message.shard_map = arena.text(self.shardMap)
        return message
    }
}

package struct GetPolicyRequest: GeneratedMessage, Hashable {

    package init(
    ) {
    }

    package init(_ message: Kv__GetPolicyRequest) {
    }

    package var maxEncodedBytes: Int {
        1
    }

    @inline(__always)
    static var blank: Kv__GetPolicyRequest {
        var message = Kv__GetPolicyRequest()
        kv__get_policy_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPolicyRequest {
        Self.blank
    }
}

/// A field that is not set keeps its value. Any node answers, once the registry has the change, and a retry does no
/// harm. The call fails with FAILED_PRECONDITION if too few nodes would stay, or a field does not suit the mode. In the
/// mode FILE, `remove`, `add` and `shard_map` put a new shard map in force; the nodes' files stay as they are.
package struct ChangePolicyRequest: GeneratedMessage, Hashable {
    package var mode: PlacementMode
    package var replicas: Int?
    /// 0 restores the default.
    package var minMembers: Int?
    /// At least 1000.
    package var replaceAfterMilliseconds: UInt64?
    /// Suspends all replica moves for this time. 0 ends a pause.
    package var pauseMilliseconds: UInt64?
    /// Nodes that are to have no shards. GetPlan tells whether the others can take them, and when that is done. In the
    /// mode FILE, send the request again until the shard map lacks them: they stay in it until their shards are copied.
    package var remove: [String]
    /// Nodes that are to have shards. In the mode FILE, a new node gets those of the first node in `remove`, if any.
    package var add: [String]
    /// Only in the mode FILE: HOST:PORT and the zone of the one node in `add`.
    package var address: String
    package var zone: String
    /// Only in the mode FILE: the whole next shard map, as JSON.
    package var shardMap: String
    /// Changes nothing. The answer shows the state when the change would be complete.
    package var isDryRun: Bool

    package init(
        mode: PlacementMode = .sameMode,
        replicas: Int? = nil,
        minMembers: Int? = nil,
        replaceAfterMilliseconds: UInt64? = nil,
        pauseMilliseconds: UInt64? = nil,
        remove: [String] = [],
        add: [String] = [],
        address: String = "",
        zone: String = "",
        shardMap: String = "",
        isDryRun: Bool = false
    ) {
        self.mode = mode
        self.replicas = replicas
        self.minMembers = minMembers
        self.replaceAfterMilliseconds = replaceAfterMilliseconds
        self.pauseMilliseconds = pauseMilliseconds
        self.remove = remove
        self.add = add
        self.address = address
        self.zone = zone
        self.shardMap = shardMap
        self.isDryRun = isDryRun
    }

    package init(_ message: Kv__ChangePolicyRequest) {
        self.mode = PlacementMode(message.mode)
        switch message.new_replicas_case.rawValue {
        case 2: self.replicas = .some(Int(clamping: message.replicas))
        default: self.replicas = nil
        }
        switch message.new_min_members_case.rawValue {
        case 3: self.minMembers = .some(Int(clamping: message.min_members))
        default: self.minMembers = nil
        }
        switch message.new_replace_after_case.rawValue {
        case 4: self.replaceAfterMilliseconds = .some(message.replace_after_ms)
        default: self.replaceAfterMilliseconds = nil
        }
        switch message.new_pause_case.rawValue {
        case 5: self.pauseMilliseconds = .some(message.pause_ms)
        default: self.pauseMilliseconds = nil
        }
        self.remove = UnsafeBufferPointer(start: message.remove, count: message.n_remove).map { String(cString: $0!) }
        self.add = UnsafeBufferPointer(start: message.add, count: message.n_add).map { String(cString: $0!) }
        self.address = String(cString: message.address!)
        self.zone = String(cString: message.zone!)
        self.shardMap = String(cString: message.shard_map!)
        self.isDryRun = message.dry_run != 0
    }

    package var maxEncodedBytes: Int {
        var count = 80
        count += 7 * self.remove.count
        for element in self.remove { count += element.utf8.count }
        count += 7 * self.add.count
        for element in self.add { count += element.utf8.count }
        count += self.address.utf8.count
        count += self.zone.utf8.count
        count += self.shardMap.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ChangePolicyRequest {
        var message = Kv__ChangePolicyRequest()
        kv__change_policy_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ChangePolicyRequest {
        var message = Self.blank
        message.mode = Kv__PlacementMode(UInt32(self.mode.rawValue))
        if case .some(let value) = self.replicas {
            message.new_replicas_case = .init(2)
            message.replicas = UInt32(clamping: value)
        }
        if case .some(let value) = self.minMembers {
            message.new_min_members_case = .init(3)
            message.min_members = UInt32(clamping: value)
        }
        if case .some(let value) = self.replaceAfterMilliseconds {
            message.new_replace_after_case = .init(4)
            message.replace_after_ms = value
        }
        if case .some(let value) = self.pauseMilliseconds {
            message.new_pause_case = .init(5)
            message.pause_ms = value
        }
        message.n_remove = self.remove.count
        message.remove = arena.list(self.remove) { element, arena in arena.text(element) }
        message.n_add = self.add.count
        message.add = arena.list(self.add) { element, arena in arena.text(element) }
        message.address = arena.text(self.address)
        message.zone = arena.text(self.zone)
        message.shard_map = arena.text(self.shardMap)
        message.dry_run = self.isDryRun ? 1 : 0
        return message
    }
}

/// Asks what the planner would move if no pause were in force, and silent nodes stayed away. Changes nothing.
package struct GetPlanRequest: GeneratedMessage, Hashable {
    /// Plan as if these nodes were removed.
    package var without: [String]
    /// The node that should answer; the recipient forwards the request. The default is the node that runs the planner.
    package var node: String

    package init(
        without: [String] = [],
        node: String = ""
    ) {
        self.without = without
        self.node = node
    }

    package init(_ message: Kv__GetPlanRequest) {
        self.without = UnsafeBufferPointer(start: message.without, count: message.n_without).map { String(cString: $0!) }
        self.node = String(cString: message.node!)
    }

    package var maxEncodedBytes: Int {
        var count = 14
        count += 7 * self.without.count
        for element in self.without { count += element.utf8.count }
        count += self.node.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetPlanRequest {
        var message = Kv__GetPlanRequest()
        kv__get_plan_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPlanRequest {
        var message = Self.blank
        message.n_without = self.without.count
        message.without = arena.list(self.without) { element, arena in arena.text(element) }
        message.node = arena.text(self.node)
        return message
    }
}

package struct GetPlanResponse: GeneratedMessage, Hashable {
    /// If false, the cluster follows a map file, and this is the plan for the mode PLANNED.
    package var isPlanned: Bool
    /// The nodes of the shard map; before the first map, those that have registered.
    package var nodes: [String]
    /// The number of nodes needed to bootstrap the first shard map, or 0 once that map exists.
    package var awaitedNodes: Int
    /// The nodes that do not answer.
    package var silent: [String]
    package var moves: [ReplicaMove]
    /// The moves, in one line.
    package var summary: String
    /// Why the planner does not do more.
    package var notes: [String]
    /// The progress of the copies, at the nodes that have the shard map of this epoch.
    package var mapEpoch: UInt64
    package var servingReplicas: Int
    package var copyingReplicas: Int
    package var copiedBytes: UInt64
    /// Set if the request has `without`.
    package var removal: RemovalReport?

    package init(
        isPlanned: Bool = false,
        nodes: [String] = [],
        awaitedNodes: Int = 0,
        silent: [String] = [],
        moves: [ReplicaMove] = [],
        summary: String = "",
        notes: [String] = [],
        mapEpoch: UInt64 = 0,
        servingReplicas: Int = 0,
        copyingReplicas: Int = 0,
        copiedBytes: UInt64 = 0,
        removal: RemovalReport? = nil
    ) {
        self.isPlanned = isPlanned
        self.nodes = nodes
        self.awaitedNodes = awaitedNodes
        self.silent = silent
        self.moves = moves
        self.summary = summary
        self.notes = notes
        self.mapEpoch = mapEpoch
        self.servingReplicas = servingReplicas
        self.copyingReplicas = copyingReplicas
        self.copiedBytes = copiedBytes
        self.removal = removal
    }

    package init(_ message: Kv__GetPlanResponse) {
        self.isPlanned = message.planned != 0
        self.nodes = UnsafeBufferPointer(start: message.nodes, count: message.n_nodes).map { String(cString: $0!) }
        self.awaitedNodes = Int(clamping: message.awaited_nodes)
        self.silent = UnsafeBufferPointer(start: message.silent, count: message.n_silent).map { String(cString: $0!) }
        self.moves = UnsafeBufferPointer(start: message.moves, count: message.n_moves).map { ReplicaMove($0!.pointee) }
        self.summary = String(cString: message.summary!)
        self.notes = UnsafeBufferPointer(start: message.notes, count: message.n_notes).map { String(cString: $0!) }
        self.mapEpoch = message.map_epoch
        self.servingReplicas = Int(clamping: message.serving_replicas)
        self.copyingReplicas = Int(clamping: message.copying_replicas)
        self.copiedBytes = message.copied_bytes
        self.removal = message.removal == nil ? nil : RemovalReport(message.removal!.pointee)
    }

    package var maxEncodedBytes: Int {
        var count = 86
        count += 7 * self.nodes.count
        for element in self.nodes { count += element.utf8.count }
        count += 7 * self.silent.count
        for element in self.silent { count += element.utf8.count }
        count += 7 * self.moves.count
        for element in self.moves { count += element.maxEncodedBytes }
        count += self.summary.utf8.count
        count += 7 * self.notes.count
        for element in self.notes { count += element.utf8.count }
        count += self.removal?.maxEncodedBytes ?? 0
        return count
    }

    @inline(__always)
    static var blank: Kv__GetPlanResponse {
        var message = Kv__GetPlanResponse()
        kv__get_plan_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPlanResponse {
        var message = Self.blank
        message.planned = self.isPlanned ? 1 : 0
        message.n_nodes = self.nodes.count
        message.nodes = arena.list(self.nodes) { element, arena in arena.text(element) }
        message.awaited_nodes = UInt32(clamping: self.awaitedNodes)
        message.n_silent = self.silent.count
        message.silent = arena.list(self.silent) { element, arena in arena.text(element) }
        message.n_moves = self.moves.count
        message.moves = arena.list(self.moves) { element, arena in element.stored(in: &arena) }
        message.summary = arena.text(self.summary)
        message.n_notes = self.notes.count
        message.notes = arena.list(self.notes) { element, arena in arena.text(element) }
        message.map_epoch = self.mapEpoch
        message.serving_replicas = UInt32(clamping: self.servingReplicas)
        message.copying_replicas = UInt32(clamping: self.copyingReplicas)
        message.copied_bytes = self.copiedBytes
        message.removal = self.removal?.stored(in: &arena)
        return message
    }
}

package struct ReplicaMove: GeneratedMessage, Hashable {
    package var shard: Int
    /// Empty if the shard gains a replica.
    package var source: String
    /// Empty if the shard loses a replica.
    package var target: String

    package init(
        shard: Int = 0,
        source: String = "",
        target: String = ""
    ) {
        self.shard = shard
        self.source = source
        self.target = target
    }

    package init(_ message: Kv__ReplicaMove) {
        self.shard = Int(clamping: message.shard)
        self.source = String(cString: message.source!)
        self.target = String(cString: message.target!)
    }

    package var maxEncodedBytes: Int {
        var count = 26
        count += self.source.utf8.count
        count += self.target.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ReplicaMove {
        var message = Kv__ReplicaMove()
        kv__replica_move__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReplicaMove {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.source = arena.text(self.source)
        message.target = arena.text(self.target)
        return message
    }
}

/// The progress of a removal. The nodes can stop once the map lacks them, replicas_left is 0 and last_copies is empty.
package struct RemovalReport: GeneratedMessage, Hashable {
    /// The policy lists all of these nodes as removed.
    package var isInForce: Bool
    /// Why ChangePolicy would refuse to remove the nodes. It is empty if the removal is allowed.
    package var refusal: String
    package var replicasLeft: Int
    /// Why the removal cannot finish without an operator, each with its remedy.
    package var obstacles: [String]
    /// The shards that have no member left, and of which those nodes may have the last copy.
    package var lastCopies: [Int]

    package init(
        isInForce: Bool = false,
        refusal: String = "",
        replicasLeft: Int = 0,
        obstacles: [String] = [],
        lastCopies: [Int] = []
    ) {
        self.isInForce = isInForce
        self.refusal = refusal
        self.replicasLeft = replicasLeft
        self.obstacles = obstacles
        self.lastCopies = lastCopies
    }

    package init(_ message: Kv__RemovalReport) {
        self.isInForce = message.in_force != 0
        self.refusal = String(cString: message.refusal!)
        self.replicasLeft = Int(clamping: message.replicas_left)
        self.obstacles = UnsafeBufferPointer(start: message.obstacles, count: message.n_obstacles).map { String(cString: $0!) }
        self.lastCopies = UnsafeBufferPointer(start: message.last_copies, count: message.n_last_copies).map { Int(clamping: $0) }
    }

    package var maxEncodedBytes: Int {
        var count = 31
        count += self.refusal.utf8.count
        count += 7 * self.obstacles.count
        for element in self.obstacles { count += element.utf8.count }
        count += 12 * self.lastCopies.count
        return count
    }

    @inline(__always)
    static var blank: Kv__RemovalReport {
        var message = Kv__RemovalReport()
        kv__removal_report__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RemovalReport {
        var message = Self.blank
        message.in_force = self.isInForce ? 1 : 0
        message.refusal = arena.text(self.refusal)
        message.replicas_left = UInt32(clamping: self.replicasLeft)
        message.n_obstacles = self.obstacles.count
        message.obstacles = arena.list(self.obstacles) { element, arena in arena.text(element) }
        message.n_last_copies = self.lastCopies.count
        message.last_copies = arena.list(self.lastCopies) { element, arena in Int32(clamping: element) }
        return message
    }
}

/// Lets an operator declare that a node's copy of a shard is lost for good, or acknowledge a reported data loss.
package struct RecoverRequest: GeneratedMessage, Hashable {
    package var shard: Int
    /// The node that is lost. A request needs this field, without_disks or acknowledged_view.
    package var node: String
    /// If false, the request is a dry run that only reports what would happen.
    package var isConfirmed: Bool
    /// If set, nothing is given up. The shard's primary stops reporting a loss that this view or an earlier one recorded.
    package var acknowledgedView: UInt64
    /// Declares the missing disks lost, where members of the shard have restarted without their disks.
    package var withoutDisks: Bool
    /// The node that should decide; the recipient forwards the request to it. The default is the recipient itself.
    package var recipient: String

    package init(
        shard: Int = 0,
        without node: String = "",
        isConfirmed: Bool = false,
        acknowledgedView: UInt64 = 0,
        withoutDisks: Bool = false,
        recipient: String = ""
    ) {
        self.shard = shard
        self.node = node
        self.isConfirmed = isConfirmed
        self.acknowledgedView = acknowledgedView
        self.withoutDisks = withoutDisks
        self.recipient = recipient
    }

    package init(_ message: Kv__RecoverRequest) {
        self.shard = Int(clamping: message.shard)
        self.node = String(cString: message.without!)
        self.isConfirmed = message.confirmed != 0
        self.acknowledgedView = message.acknowledged_view
        self.withoutDisks = message.without_disks != 0
        self.recipient = String(cString: message.node!)
    }

    package var maxEncodedBytes: Int {
        var count = 42
        count += self.node.utf8.count
        count += self.recipient.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__RecoverRequest {
        var message = Kv__RecoverRequest()
        kv__recover_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RecoverRequest {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.without = arena.text(self.node)
        message.confirmed = self.isConfirmed ? 1 : 0
        message.acknowledged_view = self.acknowledgedView
        message.without_disks = self.withoutDisks ? 1 : 0
        message.node = arena.text(self.recipient)
        return message
    }
}

package struct RecoverResponse: GeneratedMessage, Hashable {
    /// A description of the effect, for people to read.
    package var text: String
    /// The request changes something, or would if it were confirmed.
    package var applies: Bool
    package var outcome: RecoveryOutcome

    package init(
        text: String = "",
        applies: Bool = false,
        outcome: RecoveryOutcome = .noRecovery
    ) {
        self.text = text
        self.applies = applies
        self.outcome = outcome
    }

    package init(_ message: Kv__RecoverResponse) {
        self.text = String(cString: message.message!)
        self.applies = message.applies != 0
        self.outcome = RecoveryOutcome(message.outcome)
    }

    package var maxEncodedBytes: Int {
        var count = 14
        count += self.text.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__RecoverResponse {
        var message = Kv__RecoverResponse()
        kv__recover_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RecoverResponse {
        var message = Self.blank
        message.message = arena.text(self.text)
        message.applies = self.applies ? 1 : 0
        message.outcome = Kv__RecoveryOutcome(UInt32(self.outcome.rawValue))
        return message
    }
}

/// Asks a shard's primary to give only versions above this one from now on, as a restore must. It answers notReady until
/// the shard has a view that does.
package struct RaiseVersionsRequest: GeneratedMessage, Hashable {
    package var shard: Int
    package var above: Version
    /// The `view` and `repaired_through` of each completed repair. The call succeeds once the shard has recorded them.
    package var repaired: [LostRange]
    /// With `repaired`: the `view` of the shard's last LostRange when the repair began. After a further loss, the call
    /// fails with FAILED_PRECONDITION.
    package var lastLoss: UInt64
    /// A restore sets this once, before its first write, for the audit log.
    package var beginsRestore: Bool

    package init(
        shard: Int = 0,
        above: Version = .none,
        repaired: [LostRange] = [],
        lastLoss: UInt64 = 0,
        beginsRestore: Bool = false
    ) {
        self.shard = shard
        self.above = above
        self.repaired = repaired
        self.lastLoss = lastLoss
        self.beginsRestore = beginsRestore
    }

    package init(_ message: Kv__RaiseVersionsRequest) {
        self.shard = Int(clamping: message.shard)
        self.above = Version(rawValue: message.above)
        self.repaired = UnsafeBufferPointer(start: message.repaired, count: message.n_repaired).map { LostRange($0!.pointee) }
        self.lastLoss = message.last_loss
        self.beginsRestore = message.begins_restore != 0
    }

    package var maxEncodedBytes: Int {
        var count = 42
        count += 7 * self.repaired.count
        for element in self.repaired { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__RaiseVersionsRequest {
        var message = Kv__RaiseVersionsRequest()
        kv__raise_versions_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RaiseVersionsRequest {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.above = self.above.rawValue
        message.n_repaired = self.repaired.count
        message.repaired = arena.list(self.repaired) { element, arena in element.stored(in: &arena) }
        message.last_loss = self.lastLoss
        message.begins_restore = self.beginsRestore ? 1 : 0
        return message
    }
}

package struct RaiseVersionsResponse: GeneratedMessage, Hashable {

    package init(
    ) {
    }

    package init(_ message: Kv__RaiseVersionsResponse) {
    }

    package var maxEncodedBytes: Int {
        1
    }

    @inline(__always)
    static var blank: Kv__RaiseVersionsResponse {
        var message = Kv__RaiseVersionsResponse()
        kv__raise_versions_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RaiseVersionsResponse {
        Self.blank
    }
}

/// Rebuilds a lost or stale registry from the copies that the nodes keep. The recipient asks all nodes, and writes to
/// its own registry. The call fails with ALREADY_EXISTS if the recipient finds that sound, and with FAILED_PRECONDITION
/// if `without` does not name exactly the nodes that are silent, or have lost their disks. It may take 40 s, and may be
/// retried after any failure.
package struct RebuildRegistryRequest: GeneratedMessage, Hashable {
    /// The nodes whose disks are given up. A silent one must be switched off, and can only join anew.
    package var without: [String]
    /// If false, the request is a dry run.
    package var isConfirmed: Bool
    /// Where the operator has found the nodes, each as NAME=HOST:PORT. The recipient tries such an address if the node
    /// does not answer at the one that it remembers. The node must prove its name and its membership there too.
    package var addresses: [String]

    package init(
        without: [String] = [],
        isConfirmed: Bool = false,
        addresses: [String] = []
    ) {
        self.without = without
        self.isConfirmed = isConfirmed
        self.addresses = addresses
    }

    package init(_ message: Kv__RebuildRegistryRequest) {
        self.without = UnsafeBufferPointer(start: message.without, count: message.n_without).map { String(cString: $0!) }
        self.isConfirmed = message.confirmed != 0
        self.addresses = UnsafeBufferPointer(start: message.addresses, count: message.n_addresses).map { String(cString: $0!) }
    }

    package var maxEncodedBytes: Int {
        var count = 17
        count += 7 * self.without.count
        for element in self.without { count += element.utf8.count }
        count += 7 * self.addresses.count
        for element in self.addresses { count += element.utf8.count }
        return count
    }

    @inline(__always)
    static var blank: Kv__RebuildRegistryRequest {
        var message = Kv__RebuildRegistryRequest()
        kv__rebuild_registry_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RebuildRegistryRequest {
        var message = Self.blank
        message.n_without = self.without.count
        message.without = arena.list(self.without) { element, arena in arena.text(element) }
        message.confirmed = self.isConfirmed ? 1 : 0
        message.n_addresses = self.addresses.count
        message.addresses = arena.list(self.addresses) { element, arena in arena.text(element) }
        return message
    }
}

package struct RebuildRegistryResponse: GeneratedMessage, Hashable {
    /// The registry's location.
    package var registry: String
    /// The nodes that have answered.
    package var nodes: [String]
    /// The shards that may have acknowledged writes without those nodes. Each will report a possible loss.
    package var doubtfulShards: [Int]

    package init(
        registry: String = "",
        nodes: [String] = [],
        doubtfulShards: [Int] = []
    ) {
        self.registry = registry
        self.nodes = nodes
        self.doubtfulShards = doubtfulShards
    }

    package init(_ message: Kv__RebuildRegistryResponse) {
        self.registry = String(cString: message.registry!)
        self.nodes = UnsafeBufferPointer(start: message.nodes, count: message.n_nodes).map { String(cString: $0!) }
        self.doubtfulShards = UnsafeBufferPointer(start: message.doubtful_shards, count: message.n_doubtful_shards).map { Int(clamping: $0) }
    }

    package var maxEncodedBytes: Int {
        var count = 21
        count += self.registry.utf8.count
        count += 7 * self.nodes.count
        for element in self.nodes { count += element.utf8.count }
        count += 12 * self.doubtfulShards.count
        return count
    }

    @inline(__always)
    static var blank: Kv__RebuildRegistryResponse {
        var message = Kv__RebuildRegistryResponse()
        kv__rebuild_registry_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RebuildRegistryResponse {
        var message = Self.blank
        message.registry = arena.text(self.registry)
        message.n_nodes = self.nodes.count
        message.nodes = arena.list(self.nodes) { element, arena in arena.text(element) }
        message.n_doubtful_shards = self.doubtfulShards.count
        message.doubtful_shards = arena.list(self.doubtfulShards) { element, arena in Int32(clamping: element) }
        return message
    }
}

/// The proofs are HMAC-SHA-256 with the cluster's secret, over the words "client" or "server", both challenges, the
/// cluster, the node and the process of the caller, and the name of the server.
package struct IntroduceRequest: GeneratedMessage, Hashable {
    package var cluster: String
    package var node: String
    package var process: UInt64
    package var challenge: [UInt8]
    package var proof: [UInt8]
    /// The connection carries only heartbeats or replication, which the server handles before all other work.
    package var isReplication: Bool
    /// Otherwise, the id of the caller whose turns the connection's requests take. 0 = those that need no token.
    package var caller: UInt64

    package init(
        cluster: String = "",
        node: String = "",
        process: UInt64 = 0,
        challenge: [UInt8] = [],
        proof: [UInt8] = [],
        isReplication: Bool = false,
        caller: UInt64 = 0
    ) {
        self.cluster = cluster
        self.node = node
        self.process = process
        self.challenge = challenge
        self.proof = proof
        self.isReplication = isReplication
        self.caller = caller
    }

    package init(_ message: Kv__IntroduceRequest) {
        self.cluster = String(cString: message.cluster!)
        self.node = String(cString: message.node!)
        self.process = message.process
        self.challenge = [UInt8](message.challenge.view)
        self.proof = [UInt8](message.proof.view)
        self.isReplication = message.is_replication != 0
        self.caller = message.caller
    }

    package var maxEncodedBytes: Int {
        var count = 51
        count += self.cluster.utf8.count
        count += self.node.utf8.count
        count += self.challenge.count
        count += self.proof.count
        return count
    }

    @inline(__always)
    static var blank: Kv__IntroduceRequest {
        var message = Kv__IntroduceRequest()
        kv__introduce_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__IntroduceRequest {
        var message = Self.blank
        message.cluster = arena.text(self.cluster)
        message.node = arena.text(self.node)
        message.process = self.process
        message.challenge = arena.bytes(self.challenge)
        message.proof = arena.bytes(self.proof)
        message.is_replication = self.isReplication ? 1 : 0
        message.caller = self.caller
        return message
    }
}

package struct IntroduceResponse: GeneratedMessage, Hashable {
    package var proof: [UInt8]

    package init(
        proof: [UInt8] = []
    ) {
        self.proof = proof
    }

    package init(_ message: Kv__IntroduceResponse) {
        self.proof = [UInt8](message.proof.view)
    }

    package var maxEncodedBytes: Int {
        var count = 7
        count += self.proof.count
        return count
    }

    @inline(__always)
    static var blank: Kv__IntroduceResponse {
        var message = Kv__IntroduceResponse()
        kv__introduce_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__IntroduceResponse {
        var message = Self.blank
        message.proof = arena.bytes(self.proof)
        return message
    }
}

/// The caller of a forwarded request, as the node that authenticated it knows it. PROTOCOL.md describes its envelope.
package struct CallerGrant: GeneratedMessage, Hashable {
    /// The caller's name in the access list.
    package var name: String
    /// An empty prefix allows all keys, and an empty list none.
    package var readPrefixes: [[UInt8]]
    package var writePrefixes: [[UInt8]]
    /// As in TokenUse. The recipient refuses the request if it knows that the credential is revoked.
    package var credential: UInt64

    package init(
        name: String = "",
        readPrefixes: [[UInt8]] = [],
        writePrefixes: [[UInt8]] = [],
        credential: UInt64 = 0
    ) {
        self.name = name
        self.readPrefixes = readPrefixes
        self.writePrefixes = writePrefixes
        self.credential = credential
    }

    package init(_ message: Kv__CallerGrant) {
        self.name = String(cString: message.name!)
        self.readPrefixes = UnsafeBufferPointer(start: message.read_prefixes, count: message.n_read_prefixes).map { [UInt8]($0.view) }
        self.writePrefixes = UnsafeBufferPointer(start: message.write_prefixes, count: message.n_write_prefixes).map { [UInt8]($0.view) }
        self.credential = message.credential
    }

    package var maxEncodedBytes: Int {
        var count = 31
        count += self.name.utf8.count
        count += 7 * self.readPrefixes.count
        for element in self.readPrefixes { count += element.count }
        count += 7 * self.writePrefixes.count
        for element in self.writePrefixes { count += element.count }
        return count
    }

    @inline(__always)
    static var blank: Kv__CallerGrant {
        var message = Kv__CallerGrant()
        kv__caller_grant__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__CallerGrant {
        var message = Self.blank
        message.name = arena.text(self.name)
        message.n_read_prefixes = self.readPrefixes.count
        message.read_prefixes = arena.list(self.readPrefixes) { element, arena in arena.bytes(element) }
        message.n_write_prefixes = self.writePrefixes.count
        message.write_prefixes = arena.list(self.writePrefixes) { element, arena in arena.bytes(element) }
        message.credential = self.credential
        return message
    }
}

extension HeartbeatResponse {
    /// An entry of the registry, as a node knows it.
    package struct ViewEntry: GeneratedMessage, Hashable {
        package var key: String
        package var value: [UInt8]
        package var revision: UInt64

        package init(
            key: String = "",
            value: [UInt8] = [],
            revision: UInt64 = 0
        ) {
            self.key = key
            self.value = value
            self.revision = revision
        }

        package init(_ message: Kv__RegistryEntry) {
            self.key = String(cString: message.key!)
            self.value = [UInt8](message.value.view)
            self.revision = message.revision
        }

        package var maxEncodedBytes: Int {
            var count = 24
            count += self.key.utf8.count
            count += self.value.count
            return count
        }

        @inline(__always)
        static var blank: Kv__RegistryEntry {
            var message = Kv__RegistryEntry()
            kv__registry_entry__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
        package var bulk: [UInt8] { value }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RegistryEntry {
            var message = Self.blank
            message.key = arena.text(self.key)
            message.value = bulk
            message.revision = self.revision
            return message
        }
    }
}

/// Asks for a grant: permission to serve reads for some time, counted from when this request was sent.
package struct HeartbeatRequest: GeneratedMessage, Hashable {
    /// It is empty if the sender has not registered, and asks only for the revocations.
    package var node: String
    package var process: UInt64
    package var incarnation: UInt64
    /// The recipient's process, and the number of its last view change that the sender has received.
    package var knownProcess: UInt64
    package var knownChange: UInt64
    /// The sender's wall clock.
    package var wallMilliseconds: UInt64
    /// Makes the request larger than a packet, to find a link that loses only large ones. The answer has as much.
    package var padding: [UInt8]
    /// The sender needs this link measured at the pace of partners, so the recipient sends its heartbeats as often.
    package var isFrequent: Bool
    /// As in the sender's answers. If that is news, the recipient asks for the sender's row at once.
    package var accused: [String]
    /// A hash of the revocations that the sender knows, or 0 if it has no access list.
    package var revocationsHash: UInt64

    package init(
        node: String = "",
        process: UInt64 = 0,
        incarnation: UInt64 = 0,
        knownProcess: UInt64 = 0,
        knownChange: UInt64 = 0,
        wallMilliseconds: UInt64 = 0,
        padding: [UInt8] = [],
        isFrequent: Bool = false,
        accused: [String] = [],
        revocationsHash: UInt64 = 0
    ) {
        self.node = node
        self.process = process
        self.incarnation = incarnation
        self.knownProcess = knownProcess
        self.knownChange = knownChange
        self.wallMilliseconds = wallMilliseconds
        self.padding = padding
        self.isFrequent = isFrequent
        self.accused = accused
        self.revocationsHash = revocationsHash
    }

    package init(_ message: Kv__HeartbeatRequest) {
        self.node = String(cString: message.node!)
        self.process = message.process
        self.incarnation = message.incarnation
        self.knownProcess = message.known_process
        self.knownChange = message.known_change
        self.wallMilliseconds = message.wall_ms
        self.padding = [UInt8](message.padding.view)
        self.isFrequent = message.frequent != 0
        self.accused = UnsafeBufferPointer(start: message.accused, count: message.n_accused).map { String(cString: $0!) }
        self.revocationsHash = message.revocations_hash
    }

    package var maxEncodedBytes: Int {
        var count = 84
        count += self.node.utf8.count
        count += self.padding.count
        count += 7 * self.accused.count
        for element in self.accused { count += element.utf8.count }
        return count
    }

    @inline(__always)
    static var blank: Kv__HeartbeatRequest {
        var message = Kv__HeartbeatRequest()
        kv__heartbeat_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { padding }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__HeartbeatRequest {
        var message = Self.blank
        message.node = arena.text(self.node)
        message.process = self.process
        message.incarnation = self.incarnation
        message.known_process = self.knownProcess
        message.known_change = self.knownChange
        message.wall_ms = self.wallMilliseconds
        message.padding = bulk
        message.frequent = self.isFrequent ? 1 : 0
        message.n_accused = self.accused.count
        message.accused = arena.list(self.accused) { element, arena in arena.text(element) }
        message.revocations_hash = self.revocationsHash
        return message
    }
}

package struct HeartbeatResponse: GeneratedMessage, Hashable {
    package var process: UInt64
    package var incarnation: UInt64
    package var isGranted: Bool
    /// The views that the sender of the request may lack, and the number of the last change among them. It must adopt
    /// them before it uses the grant.
    package var views: [HeartbeatResponse.ViewEntry]
    package var change: UInt64
    package var wallMilliseconds: UInt64
    /// The node has enough free memory to accept more records.
    package var hasRoom: Bool
    /// The process is shutting down, and takes over no shards.
    package var isLeaving: Bool
    /// This node's row of the link matrix: the nodes that do not answer it, and those that have lately answered late.
    package var down: [String]
    package var late: [String]
    /// The nodes that answer this node much more slowly than the others do.
    package var slow: [String]
    package var padding: [UInt8]
    /// How long the node's disk has recently taken to flush durable writes.
    package var flushMilliseconds: Int
    /// Writes to the node's disk are failing.
    package var diskFails: Bool
    /// The node is copying a shard, and is making progress.
    package var isCopying: Bool
    /// How full the node's memory for records is, or 0 if it has no limit.
    package var memoryPercent: Int
    /// The node's deduplication tables are short of memory, so primaries should forget calls early.
    package var callsCrowded: Bool
    /// Bit N is set if Redis database N has reached its memory limit at the node.
    package var fullDatabases: Int
    /// For how long the grant is fresh, and for how long it is valid.
    package var freshMilliseconds: Int
    package var validMilliseconds: Int
    /// The partners that refuse this node's connections, or have stopped answering it.
    package var accused: [String]
    /// The sender of the request has not answered this node lately, so it should join no shard yet.
    package var isUnreached: Bool
    /// The room on the node's disk suffices only for deletes and a checkpoint.
    package var isDiskNearlyFull: Bool
    /// A hash of the masters that the node names to Redis Cluster clients, or 0 if it names none.
    package var mastersHash: UInt64
    /// The hashes of all revoked credentials, if they differ from those of the request.
    package var revocations: [[UInt8]]
    /// The node has just woken from a pause, and may lack revocations itself.
    package var isWaking: Bool

    package init(
        process: UInt64 = 0,
        incarnation: UInt64 = 0,
        isGranted: Bool = false,
        views: [HeartbeatResponse.ViewEntry] = [],
        change: UInt64 = 0,
        wallMilliseconds: UInt64 = 0,
        hasRoom: Bool = false,
        isLeaving: Bool = false,
        down: [String] = [],
        late: [String] = [],
        slow: [String] = [],
        padding: [UInt8] = [],
        flushMilliseconds: Int = 0,
        diskFails: Bool = false,
        isCopying: Bool = false,
        memoryPercent: Int = 0,
        callsCrowded: Bool = false,
        fullDatabases: Int = 0,
        freshMilliseconds: Int = 0,
        validMilliseconds: Int = 0,
        accused: [String] = [],
        isUnreached: Bool = false,
        isDiskNearlyFull: Bool = false,
        mastersHash: UInt64 = 0,
        revocations: [[UInt8]] = [],
        isWaking: Bool = false
    ) {
        self.process = process
        self.incarnation = incarnation
        self.isGranted = isGranted
        self.views = views
        self.change = change
        self.wallMilliseconds = wallMilliseconds
        self.hasRoom = hasRoom
        self.isLeaving = isLeaving
        self.down = down
        self.late = late
        self.slow = slow
        self.padding = padding
        self.flushMilliseconds = flushMilliseconds
        self.diskFails = diskFails
        self.isCopying = isCopying
        self.memoryPercent = memoryPercent
        self.callsCrowded = callsCrowded
        self.fullDatabases = fullDatabases
        self.freshMilliseconds = freshMilliseconds
        self.validMilliseconds = validMilliseconds
        self.accused = accused
        self.isUnreached = isUnreached
        self.isDiskNearlyFull = isDiskNearlyFull
        self.mastersHash = mastersHash
        self.revocations = revocations
        self.isWaking = isWaking
    }

    package init(_ message: Kv__HeartbeatResponse) {
        self.process = message.process
        self.incarnation = message.incarnation
        self.isGranted = message.granted != 0
        self.views = UnsafeBufferPointer(start: message.views, count: message.n_views).map { HeartbeatResponse.ViewEntry($0!.pointee) }
        self.change = message.change
        self.wallMilliseconds = message.wall_ms
        self.hasRoom = message.has_room != 0
        self.isLeaving = message.leaving != 0
        self.down = UnsafeBufferPointer(start: message.down, count: message.n_down).map { String(cString: $0!) }
        self.late = UnsafeBufferPointer(start: message.late, count: message.n_late).map { String(cString: $0!) }
        self.slow = UnsafeBufferPointer(start: message.slow, count: message.n_slow).map { String(cString: $0!) }
        self.padding = [UInt8](message.padding.view)
        self.flushMilliseconds = Int(clamping: message.flush_ms)
        self.diskFails = message.disk_fails != 0
        self.isCopying = message.copying != 0
        self.memoryPercent = Int(clamping: message.memory_percent)
        self.callsCrowded = message.calls_crowded != 0
        self.fullDatabases = Int(clamping: message.full_databases)
        self.freshMilliseconds = Int(clamping: message.fresh_ms)
        self.validMilliseconds = Int(clamping: message.valid_ms)
        self.accused = UnsafeBufferPointer(start: message.accused, count: message.n_accused).map { String(cString: $0!) }
        self.isUnreached = message.unreached != 0
        self.isDiskNearlyFull = message.disk_nearly_full != 0
        self.mastersHash = message.masters_hash
        self.revocations = UnsafeBufferPointer(start: message.revocations, count: message.n_revocations).map { [UInt8]($0.view) }
        self.isWaking = message.is_waking != 0
    }

    package var maxEncodedBytes: Int {
        var count = 161
        count += 7 * self.views.count
        for element in self.views { count += element.maxEncodedBytes }
        count += 7 * self.down.count
        for element in self.down { count += element.utf8.count }
        count += 7 * self.late.count
        for element in self.late { count += element.utf8.count }
        count += 7 * self.slow.count
        for element in self.slow { count += element.utf8.count }
        count += self.padding.count
        count += 7 * self.accused.count
        for element in self.accused { count += element.utf8.count }
        count += 7 * self.revocations.count
        for element in self.revocations { count += element.count }
        return count
    }

    @inline(__always)
    static var blank: Kv__HeartbeatResponse {
        var message = Kv__HeartbeatResponse()
        kv__heartbeat_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { padding }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__HeartbeatResponse {
        var message = Self.blank
        message.process = self.process
        message.incarnation = self.incarnation
        message.granted = self.isGranted ? 1 : 0
        message.n_views = self.views.count
        message.views = arena.list(self.views) { element, arena in element.stored(in: &arena) }
        message.change = self.change
        message.wall_ms = self.wallMilliseconds
        message.has_room = self.hasRoom ? 1 : 0
        message.leaving = self.isLeaving ? 1 : 0
        message.n_down = self.down.count
        message.down = arena.list(self.down) { element, arena in arena.text(element) }
        message.n_late = self.late.count
        message.late = arena.list(self.late) { element, arena in arena.text(element) }
        message.n_slow = self.slow.count
        message.slow = arena.list(self.slow) { element, arena in arena.text(element) }
        message.padding = bulk
        message.flush_ms = UInt32(clamping: self.flushMilliseconds)
        message.disk_fails = self.diskFails ? 1 : 0
        message.copying = self.isCopying ? 1 : 0
        message.memory_percent = UInt32(clamping: self.memoryPercent)
        message.calls_crowded = self.callsCrowded ? 1 : 0
        message.full_databases = UInt32(clamping: self.fullDatabases)
        message.fresh_ms = UInt32(clamping: self.freshMilliseconds)
        message.valid_ms = UInt32(clamping: self.validMilliseconds)
        message.n_accused = self.accused.count
        message.accused = arena.list(self.accused) { element, arena in arena.text(element) }
        message.unreached = self.isUnreached ? 1 : 0
        message.disk_nearly_full = self.isDiskNearlyFull ? 1 : 0
        message.masters_hash = self.mastersHash
        message.n_revocations = self.revocations.count
        message.revocations = arena.list(self.revocations) { element, arena in arena.bytes(element) }
        message.is_waking = self.isWaking ? 1 : 0
        return message
    }
}

/// AppendEntries: a primary sends new entries of its shards to another replica. docs/internals/replication.md has the
/// format of the bytes.
package struct AppendEntriesRequest: GeneratedMessage, Hashable {
    /// For each shard: its view, how far it is replicated and committed, and its next entries.
    package var batches: [UInt8]
    /// The sender's monotonic clock, which the entries' deadlines refer to.
    package var now: UInt64
    /// The views that the recipient may not know yet.
    package var views: [HeartbeatResponse.ViewEntry]

    package init(
        batches: [UInt8] = [],
        now: UInt64 = 0,
        views: [HeartbeatResponse.ViewEntry] = []
    ) {
        self.batches = batches
        self.now = now
        self.views = views
    }

    package init(_ message: Kv__StoreRequest) {
        self.batches = [UInt8](message.runs.view)
        self.now = message.now_ms
        self.views = UnsafeBufferPointer(start: message.views, count: message.n_views).map { HeartbeatResponse.ViewEntry($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 24
        count += self.batches.count
        count += 7 * self.views.count
        for element in self.views { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__StoreRequest {
        var message = Kv__StoreRequest()
        kv__store_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { batches }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__StoreRequest {
        var message = Self.blank
        message.runs = bulk
        message.now_ms = self.now
        message.n_views = self.views.count
        message.views = arena.list(self.views) { element, arena in element.stored(in: &arena) }
        return message
    }
}

package struct AppendEntriesResponse: GeneratedMessage, Hashable {
    /// For each batch: the recipient's view, and how far it has applied and flushed the replication log.
    package var positions: [UInt8]
    /// The recipient takes some of the batches only after this time, because a dropped replica may still
    /// hold a lease.
    package var waitMilliseconds: Int

    package init(
        positions: [UInt8] = [],
        waitMilliseconds: Int = 0
    ) {
        self.positions = positions
        self.waitMilliseconds = waitMilliseconds
    }

    package init(_ message: Kv__StoreResponse) {
        self.positions = [UInt8](message.positions.view)
        self.waitMilliseconds = Int(clamping: message.wait_ms)
    }

    package var maxEncodedBytes: Int {
        var count = 14
        count += self.positions.count
        return count
    }

    @inline(__always)
    static var blank: Kv__StoreResponse {
        var message = Kv__StoreResponse()
        kv__store_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__StoreResponse {
        var message = Self.blank
        message.positions = arena.bytes(self.positions)
        message.wait_ms = UInt32(clamping: self.waitMilliseconds)
        return message
    }
}

/// A replica tells a primary of flushes that its answers to AppendEntries requests have not reported.
package struct ReportFlushesRequest: GeneratedMessage, Hashable {
    package var node: String
    package var flushes: [ReportFlushesRequest.Flush]

    package init(
        node: String = "",
        flushes: [ReportFlushesRequest.Flush] = []
    ) {
        self.node = node
        self.flushes = flushes
    }

    package init(_ message: Kv__ReportFlushesRequest) {
        self.node = String(cString: message.node!)
        self.flushes = UnsafeBufferPointer(start: message.flushes, count: message.n_flushes).map { ReportFlushesRequest.Flush($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 14
        count += self.node.utf8.count
        count += 7 * self.flushes.count
        for element in self.flushes { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__ReportFlushesRequest {
        var message = Kv__ReportFlushesRequest()
        kv__report_flushes_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportFlushesRequest {
        var message = Self.blank
        message.node = arena.text(self.node)
        message.n_flushes = self.flushes.count
        message.flushes = arena.list(self.flushes) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension ReportFlushesRequest {
    package struct Flush: GeneratedMessage, Hashable {
        package var shard: Int
        /// The sender's disk has the entries up to this one.
        package var version: Version

        package init(
            shard: Int = 0,
            version: Version = .none
        ) {
            self.shard = shard
            self.version = version
        }

        package init(_ message: Kv__ReportFlushesRequest__Flush) {
            self.shard = Int(clamping: message.shard)
            self.version = Version(rawValue: message.version)
        }

        package var maxEncodedBytes: Int {
            22
        }

        @inline(__always)
        static var blank: Kv__ReportFlushesRequest__Flush {
            var message = Kv__ReportFlushesRequest__Flush()
            kv__report_flushes_request__flush__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportFlushesRequest__Flush {
            var message = Self.blank
            message.shard = Int32(clamping: self.shard)
            message.version = self.version.rawValue
            return message
        }
    }
}

package struct ReportFlushesResponse: GeneratedMessage, Hashable {

    package init(
    ) {
    }

    package init(_ message: Kv__ReportFlushesResponse) {
    }

    package var maxEncodedBytes: Int {
        1
    }

    @inline(__always)
    static var blank: Kv__ReportFlushesResponse {
        var message = Kv__ReportFlushesResponse()
        kv__report_flushes_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportFlushesResponse {
        Self.blank
    }
}

/// A new primary asks another replica for the entries that it lacks.
package struct GatherRequest: GeneratedMessage, Hashable {
    package var shard: Int
    /// The recipient must have exactly this view.
    package var view: UInt64
    /// The newest version that the sender has.
    package var after: Version
    /// The view, which the recipient may not know yet.
    package var views: [HeartbeatResponse.ViewEntry]

    package init(
        shard: Int = 0,
        view: UInt64 = 0,
        after: Version = .none,
        views: [HeartbeatResponse.ViewEntry] = []
    ) {
        self.shard = shard
        self.view = view
        self.after = after
        self.views = views
    }

    package init(_ message: Kv__GatherRequest) {
        self.shard = Int(clamping: message.shard)
        self.view = message.view
        self.after = Version(rawValue: message.after)
        self.views = UnsafeBufferPointer(start: message.views, count: message.n_views).map { HeartbeatResponse.ViewEntry($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 39
        count += 7 * self.views.count
        for element in self.views { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GatherRequest {
        var message = Kv__GatherRequest()
        kv__gather_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GatherRequest {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.view = self.view
        message.after = self.after.rawValue
        message.n_views = self.views.count
        message.views = arena.list(self.views) { element, arena in element.stored(in: &arena) }
        return message
    }
}

package struct GatherResponse: GeneratedMessage, Hashable {
    /// The encoded entries. The field is empty if the recipient has no newer entry.
    package var entries: [UInt8]
    /// As in StoreRequest.
    package var now: UInt64

    package init(
        entries: [UInt8] = [],
        now: UInt64 = 0
    ) {
        self.entries = entries
        self.now = now
    }

    package init(_ message: Kv__GatherResponse) {
        self.entries = [UInt8](message.entries.view)
        self.now = message.now_ms
    }

    package var maxEncodedBytes: Int {
        var count = 17
        count += self.entries.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GatherResponse {
        var message = Kv__GatherResponse()
        kv__gather_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { entries }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GatherResponse {
        var message = Self.blank
        message.entries = bulk
        message.now_ms = self.now
        return message
    }
}

/// A node that recovers shards asks another one how far its copies reach.
package struct GetPositionsRequest: GeneratedMessage, Hashable {
    package var shards: [GetPositionsRequest.Shard]

    package init(
        shards: [GetPositionsRequest.Shard] = []
    ) {
        self.shards = shards
    }

    package init(_ message: Kv__GetPositionsRequest) {
        self.shards = UnsafeBufferPointer(start: message.shards, count: message.n_shards).map { GetPositionsRequest.Shard($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 7
        count += 7 * self.shards.count
        for element in self.shards { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetPositionsRequest {
        var message = Kv__GetPositionsRequest()
        kv__get_positions_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPositionsRequest {
        var message = Self.blank
        message.n_shards = self.shards.count
        message.shards = arena.list(self.shards) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension GetPositionsRequest {
    package struct Shard: GeneratedMessage, Hashable {
        package var shard: Int
        /// The recipient must have exactly this view.
        package var view: UInt64
        /// The view, which the recipient may not know yet.
        package var entry: HeartbeatResponse.ViewEntry?

        package init(
            shard: Int = 0,
            view: UInt64 = 0,
            entry: HeartbeatResponse.ViewEntry? = nil
        ) {
            self.shard = shard
            self.view = view
            self.entry = entry
        }

        package init(_ message: Kv__GetPositionsRequest__Shard) {
            self.shard = Int(clamping: message.shard)
            self.view = message.view
            self.entry = message.entry == nil ? nil : HeartbeatResponse.ViewEntry(message.entry!.pointee)
        }

        package var maxEncodedBytes: Int {
            var count = 29
            count += self.entry?.maxEncodedBytes ?? 0
            return count
        }

        @inline(__always)
        static var blank: Kv__GetPositionsRequest__Shard {
            var message = Kv__GetPositionsRequest__Shard()
            kv__get_positions_request__shard__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPositionsRequest__Shard {
            var message = Self.blank
            message.shard = Int32(clamping: self.shard)
            message.view = self.view
            message.entry = self.entry?.stored(in: &arena)
            return message
        }
    }
}

package struct GetPositionsResponse: GeneratedMessage, Hashable {
    /// The incarnation of the responding process. It grows with each restart of the node.
    package var incarnation: UInt64
    /// The node has lost no data since the start of this incarnation.
    package var intactSince: UInt64
    /// Shards for which the node cannot answer yet are left out.
    package var positions: [GetPositionsResponse.Position]

    package init(
        incarnation: UInt64 = 0,
        intactSince: UInt64 = 0,
        positions: [GetPositionsResponse.Position] = []
    ) {
        self.incarnation = incarnation
        self.intactSince = intactSince
        self.positions = positions
    }

    package init(_ message: Kv__GetPositionsResponse) {
        self.incarnation = message.incarnation
        self.intactSince = message.intact_since
        self.positions = UnsafeBufferPointer(start: message.positions, count: message.n_positions).map { GetPositionsResponse.Position($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 27
        count += 7 * self.positions.count
        for element in self.positions { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetPositionsResponse {
        var message = Kv__GetPositionsResponse()
        kv__get_positions_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPositionsResponse {
        var message = Self.blank
        message.incarnation = self.incarnation
        message.intact_since = self.intactSince
        message.n_positions = self.positions.count
        message.positions = arena.list(self.positions) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension GetPositionsResponse {
    package struct Position: GeneratedMessage, Hashable {
        package var shard: Int
        /// The version of the copy's last entry, or 0 if there is no copy or the copy is damaged.
        package var version: Version
        /// The copy was catching up or is damaged, so it is not exactly the shard after that entry.
        package var isInconsistent: Bool
        /// The version of the copy's newest record or entry.
        package var newestVersion: Version

        package init(
            shard: Int = 0,
            version: Version = .none,
            isInconsistent: Bool = false,
            newestVersion: Version = .none
        ) {
            self.shard = shard
            self.version = version
            self.isInconsistent = isInconsistent
            self.newestVersion = newestVersion
        }

        package init(_ message: Kv__GetPositionsResponse__Position) {
            self.shard = Int(clamping: message.shard)
            self.version = Version(rawValue: message.version)
            self.isInconsistent = message.mixed != 0
            self.newestVersion = Version(rawValue: message.newest_version)
        }

        package var maxEncodedBytes: Int {
            35
        }

        @inline(__always)
        static var blank: Kv__GetPositionsResponse__Position {
            var message = Kv__GetPositionsResponse__Position()
            kv__get_positions_response__position__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetPositionsResponse__Position {
            var message = Self.blank
            message.shard = Int32(clamping: self.shard)
            message.version = self.version.rawValue
            message.mixed = self.isInconsistent ? 1 : 0
            message.newest_version = self.newestVersion.rawValue
            return message
        }
    }
}

/// A replica holds reads or watches until these versions are committed. The primary answers at once with the commits
/// that it has, and sends the others in an AppendEntries request as soon as it has them.
package struct GetCommitsRequest: GeneratedMessage, Hashable {
    package var shards: [GetCommitsRequest.Wanted]

    package init(
        shards: [GetCommitsRequest.Wanted] = []
    ) {
        self.shards = shards
    }

    package init(_ message: Kv__GetCommitsRequest) {
        self.shards = UnsafeBufferPointer(start: message.shards, count: message.n_shards).map { GetCommitsRequest.Wanted($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 7
        count += 7 * self.shards.count
        for element in self.shards { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetCommitsRequest {
        var message = Kv__GetCommitsRequest()
        kv__get_commits_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetCommitsRequest {
        var message = Self.blank
        message.n_shards = self.shards.count
        message.shards = arena.list(self.shards) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension GetCommitsRequest {
    package struct Wanted: GeneratedMessage, Hashable {
        package var shard: Int
        package var version: Version

        package init(
            shard: Int = 0,
            version: Version = .none
        ) {
            self.shard = shard
            self.version = version
        }

        package init(_ message: Kv__GetCommitsRequest__Wanted) {
            self.shard = Int(clamping: message.shard)
            self.version = Version(rawValue: message.version)
        }

        package var maxEncodedBytes: Int {
            22
        }

        @inline(__always)
        static var blank: Kv__GetCommitsRequest__Wanted {
            var message = Kv__GetCommitsRequest__Wanted()
            kv__get_commits_request__wanted__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetCommitsRequest__Wanted {
            var message = Self.blank
            message.shard = Int32(clamping: self.shard)
            message.version = self.version.rawValue
            return message
        }
    }
}

package struct GetCommitsResponse: GeneratedMessage, Hashable {
    /// Shards of which the node is not the primary are left out.
    package var commits: [GetCommitsResponse.Commit]

    package init(
        commits: [GetCommitsResponse.Commit] = []
    ) {
        self.commits = commits
    }

    package init(_ message: Kv__GetCommitsResponse) {
        self.commits = UnsafeBufferPointer(start: message.commits, count: message.n_commits).map { GetCommitsResponse.Commit($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 7
        count += 7 * self.commits.count
        for element in self.commits { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetCommitsResponse {
        var message = Kv__GetCommitsResponse()
        kv__get_commits_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetCommitsResponse {
        var message = Self.blank
        message.n_commits = self.commits.count
        message.commits = arena.list(self.commits) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension GetCommitsResponse {
    package struct Commit: GeneratedMessage, Hashable {
        package var shard: Int
        package var view: UInt64
        package var version: Version

        package init(
            shard: Int = 0,
            view: UInt64 = 0,
            version: Version = .none
        ) {
            self.shard = shard
            self.view = view
            self.version = version
        }

        package init(_ message: Kv__GetCommitsResponse__Commit) {
            self.shard = Int(clamping: message.shard)
            self.view = message.view
            self.version = Version(rawValue: message.version)
        }

        package var maxEncodedBytes: Int {
            32
        }

        @inline(__always)
        static var blank: Kv__GetCommitsResponse__Commit {
            var message = Kv__GetCommitsResponse__Commit()
            kv__get_commits_response__commit__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetCommitsResponse__Commit {
            var message = Self.blank
            message.shard = Int32(clamping: self.shard)
            message.view = self.view
            message.version = self.version.rawValue
            return message
        }
    }
}

/// Asks for the newest entries of the registry that a node has seen, in order to rebuild it.
package struct GetRegistryCopyRequest: GeneratedMessage, Hashable {
    /// If set, the node first rejects all earlier generations of the registry, and flushes that to its disk.
    package var generation: UInt64

    package init(
        generation: UInt64 = 0
    ) {
        self.generation = generation
    }

    package init(_ message: Kv__GetRegistryCopyRequest) {
        self.generation = message.generation
    }

    package var maxEncodedBytes: Int {
        10
    }

    @inline(__always)
    static var blank: Kv__GetRegistryCopyRequest {
        var message = Kv__GetRegistryCopyRequest()
        kv__get_registry_copy_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetRegistryCopyRequest {
        var message = Self.blank
        message.generation = self.generation
        return message
    }
}

package struct GetRegistryCopyResponse: GeneratedMessage, Hashable {
    package var entries: [HeartbeatResponse.ViewEntry]
    /// The only generation of the registry that the node accepts.
    package var generation: UInt64
    /// The process has registered. Otherwise its entries come from its disk.
    package var isRegistered: Bool
    /// The id of the node's data directory, or 0 if it has none or that is damaged.
    package var disk: UInt64
    /// The node has just read its registry, which has all of these entries, or lacks some. Neither is set if the registry
    /// has not answered, or the request has a generation.
    package var findsRegistrySound: Bool
    package var findsRegistryStale: Bool

    package init(
        entries: [HeartbeatResponse.ViewEntry] = [],
        generation: UInt64 = 0,
        isRegistered: Bool = false,
        disk: UInt64 = 0,
        findsRegistrySound: Bool = false,
        findsRegistryStale: Bool = false
    ) {
        self.entries = entries
        self.generation = generation
        self.isRegistered = isRegistered
        self.disk = disk
        self.findsRegistrySound = findsRegistrySound
        self.findsRegistryStale = findsRegistryStale
    }

    package init(_ message: Kv__GetRegistryCopyResponse) {
        self.entries = UnsafeBufferPointer(start: message.entries, count: message.n_entries).map { HeartbeatResponse.ViewEntry($0!.pointee) }
        self.generation = message.generation
        self.isRegistered = message.is_registered != 0
        self.disk = message.disk
        self.findsRegistrySound = message.finds_registry_sound != 0
        self.findsRegistryStale = message.finds_registry_stale != 0
    }

    package var maxEncodedBytes: Int {
        var count = 36
        count += 7 * self.entries.count
        for element in self.entries { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetRegistryCopyResponse {
        var message = Kv__GetRegistryCopyResponse()
        kv__get_registry_copy_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetRegistryCopyResponse {
        var message = Self.blank
        message.n_entries = self.entries.count
        message.entries = arena.list(self.entries) { element, arena in element.stored(in: &arena) }
        message.generation = self.generation
        message.is_registered = self.isRegistered ? 1 : 0
        message.disk = self.disk
        message.finds_registry_sound = self.findsRegistrySound ? 1 : 0
        message.finds_registry_stale = self.findsRegistryStale ? 1 : 0
        return message
    }
}

/// A node tells another one of the subscribers at its Redis port, so that PUBLISH can count them.
package struct ReportSubscribersRequest: GeneratedMessage, Hashable {
    package var process: UInt64
    /// It grows with each report of the process.
    package var number: UInt64
    /// The counts are the changes since the report with this number. With 0, the recipient forgets all earlier ones.
    package var previous: UInt64
    package var counts: [ReportSubscribersRequest.Count]
    /// All settings that the sender knows.
    package var eventSettings: [ReportSubscribersRequest.EventSetting]

    package init(
        process: UInt64 = 0,
        number: UInt64 = 0,
        previous: UInt64 = 0,
        counts: [ReportSubscribersRequest.Count] = [],
        eventSettings: [ReportSubscribersRequest.EventSetting] = []
    ) {
        self.process = process
        self.number = number
        self.previous = previous
        self.counts = counts
        self.eventSettings = eventSettings
    }

    package init(_ message: Kv__ReportSubscribersRequest) {
        self.process = message.process
        self.number = message.number
        self.previous = message.previous
        self.counts = UnsafeBufferPointer(start: message.counts, count: message.n_counts).map { ReportSubscribersRequest.Count($0!.pointee) }
        self.eventSettings = UnsafeBufferPointer(start: message.event_settings, count: message.n_event_settings).map { ReportSubscribersRequest.EventSetting($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 44
        count += 7 * self.counts.count
        for element in self.counts { count += element.maxEncodedBytes }
        count += 7 * self.eventSettings.count
        for element in self.eventSettings { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__ReportSubscribersRequest {
        var message = Kv__ReportSubscribersRequest()
        kv__report_subscribers_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportSubscribersRequest {
        var message = Self.blank
        message.process = self.process
        message.number = self.number
        message.previous = self.previous
        message.n_counts = self.counts.count
        message.counts = arena.list(self.counts) { element, arena in element.stored(in: &arena) }
        message.n_event_settings = self.eventSettings.count
        message.event_settings = arena.list(self.eventSettings) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension ReportSubscribersRequest {
    package struct Count: GeneratedMessage, Hashable {
        /// The hash of a channel, or 0 for a pattern.
        package var channel: UInt64
        package var pattern: [UInt8]
        /// What the subscribers may read, as in CallerGrant. A last entry "selected N" names their Redis database.
        package var readPrefixes: [[UInt8]]
        /// It replaces the last number, and is 0 when all have left.
        package var subscribers: Int

        package init(
            channel: UInt64 = 0,
            pattern: [UInt8] = [],
            readPrefixes: [[UInt8]] = [],
            subscribers: Int = 0
        ) {
            self.channel = channel
            self.pattern = pattern
            self.readPrefixes = readPrefixes
            self.subscribers = subscribers
        }

        package init(_ message: Kv__ReportSubscribersRequest__Count) {
            self.channel = message.channel
            self.pattern = [UInt8](message.pattern.view)
            self.readPrefixes = UnsafeBufferPointer(start: message.read_prefixes, count: message.n_read_prefixes).map { [UInt8]($0.view) }
            self.subscribers = Int(clamping: message.subscribers)
        }

        package var maxEncodedBytes: Int {
            var count = 31
            count += self.pattern.count
            count += 7 * self.readPrefixes.count
            for element in self.readPrefixes { count += element.count }
            return count
        }

        @inline(__always)
        static var blank: Kv__ReportSubscribersRequest__Count {
            var message = Kv__ReportSubscribersRequest__Count()
            kv__report_subscribers_request__count__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportSubscribersRequest__Count {
            var message = Self.blank
            message.channel = self.channel
            message.pattern = arena.bytes(self.pattern)
            message.n_read_prefixes = self.readPrefixes.count
            message.read_prefixes = arena.list(self.readPrefixes) { element, arena in arena.bytes(element) }
            message.subscribers = UInt32(clamping: self.subscribers)
            return message
        }
    }
}

extension ReportSubscribersRequest {
    /// What a caller has set `notify-keyspace-events` to, in one database. The latest setting counts.
    package struct EventSetting: GeneratedMessage, Hashable {
        package var caller: String
        package var database: Int
        package var letters: String
        package var wallMilliseconds: UInt64

        package init(
            caller: String = "",
            database: Int = 0,
            letters: String = "",
            wallMilliseconds: UInt64 = 0
        ) {
            self.caller = caller
            self.database = database
            self.letters = letters
            self.wallMilliseconds = wallMilliseconds
        }

        package init(_ message: Kv__ReportSubscribersRequest__EventSetting) {
            self.caller = String(cString: message.caller!)
            self.database = Int(clamping: message.database)
            self.letters = String(cString: message.letters!)
            self.wallMilliseconds = message.wall_ms
        }

        package var maxEncodedBytes: Int {
            var count = 31
            count += self.caller.utf8.count
            count += self.letters.utf8.count
            return count
        }

        @inline(__always)
        static var blank: Kv__ReportSubscribersRequest__EventSetting {
            var message = Kv__ReportSubscribersRequest__EventSetting()
            kv__report_subscribers_request__event_setting__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportSubscribersRequest__EventSetting {
            var message = Self.blank
            message.caller = arena.text(self.caller)
            message.database = UInt32(clamping: self.database)
            message.letters = arena.text(self.letters)
            message.wall_ms = self.wallMilliseconds
            return message
        }
    }
}

package struct ReportSubscribersResponse: GeneratedMessage, Hashable {
    /// The recipient does not have the previous report, so the sender must report all its subscribers.
    package var beginAgain: Bool

    package init(
        beginAgain: Bool = false
    ) {
        self.beginAgain = beginAgain
    }

    package init(_ message: Kv__ReportSubscribersResponse) {
        self.beginAgain = message.begin_again != 0
    }

    package var maxEncodedBytes: Int {
        3
    }

    @inline(__always)
    static var blank: Kv__ReportSubscribersResponse {
        var message = Kv__ReportSubscribersResponse()
        kv__report_subscribers_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReportSubscribersResponse {
        var message = Self.blank
        message.begin_again = self.beginAgain ? 1 : 0
        return message
    }
}

extension GetStatusRequest: RequestMessage {
    package typealias Response = GetStatusResponse
    package static var method: Method { .getStatus }
}

extension GetTopRequest: RequestMessage {
    package typealias Response = GetTopResponse
    package static var method: Method { .getTop }
}

extension ChangeSettingsRequest: RequestMessage {
    package typealias Response = SettingsReport
    package static var method: Method { .changeSettings }
}

extension GetPolicyRequest: RequestMessage {
    package typealias Response = PolicyReport
    package static var method: Method { .getPolicy }
}

extension ChangePolicyRequest: RequestMessage {
    package typealias Response = PolicyReport
    package static var method: Method { .changePolicy }
}

extension GetPlanRequest: RequestMessage {
    package typealias Response = GetPlanResponse
    package static var method: Method { .getPlan }
}

extension RecoverRequest: RequestMessage {
    package typealias Response = RecoverResponse
    package static var method: Method { .recover }
}

extension RaiseVersionsRequest: RequestMessage {
    package typealias Response = RaiseVersionsResponse
    package static var method: Method { .raiseVersions }
}

extension RebuildRegistryRequest: RequestMessage {
    package typealias Response = RebuildRegistryResponse
    package static var method: Method { .rebuildRegistry }
}

extension IntroduceRequest: RequestMessage {
    package typealias Response = IntroduceResponse
    package static var method: Method { .introduce }
}

extension HeartbeatRequest: RequestMessage {
    package typealias Response = HeartbeatResponse
    package static var method: Method { .heartbeat }
}

extension AppendEntriesRequest: RequestMessage {
    package typealias Response = AppendEntriesResponse
    package static var method: Method { .appendEntries }
}

extension ReportFlushesRequest: RequestMessage {
    package typealias Response = ReportFlushesResponse
    package static var method: Method { .reportFlushes }
}

extension GatherRequest: RequestMessage {
    package typealias Response = GatherResponse
    package static var method: Method { .gather }
}

extension GetPositionsRequest: RequestMessage {
    package typealias Response = GetPositionsResponse
    package static var method: Method { .getPositions }
}

extension GetCommitsRequest: RequestMessage {
    package typealias Response = GetCommitsResponse
    package static var method: Method { .getCommits }
}

extension GetRegistryCopyRequest: RequestMessage {
    package typealias Response = GetRegistryCopyResponse
    package static var method: Method { .getRegistryCopy }
}

extension ReportSubscribersRequest: RequestMessage {
    package typealias Response = ReportSubscribersResponse
    package static var method: Method { .reportSubscribers }
}
