package import KVMetadata
import KVShardMap
import KVWire

extension ClusterStatus {
    /// The JSON of `shardkv status --json` and of the admin port's `/status.json`. Scripts depend on its field names.
    package var document: some Encodable { StatusDocument(self) }
}

extension SettingsReport {
    /// The JSON of `shardkv settings --json`.
    package var document: some Encodable { SettingsDocument(self) }
}

private struct StatusDocument: Encodable {
    let problems: [ProblemDocument]
    let obstacles: [String]
    let ready: Bool
    let etcdMembers: [EtcdMemberDocument]
    let nodes: [NodeDocument]
    let shards: [ShardDocument]
    @Nullable var survives: ToleranceDocument?
    @Nullable var settings: SettingsDocument?
    @Nullable var lastBackupAtMs: ExactInteger?
    @Nullable var firstBackupAtMs: ExactInteger?
    let continuousBackups: Bool
    let databases: [DatabaseDocument]
    let events: [EventDocument]
    let nowMs: UInt64?

    init(_ status: ClusterStatus) {
        let map = status.map
        let found = status.problems
        let views = status.newestViews
        problems = found.map(ProblemDocument.init)
        obstacles = status.obstacles
        ready = obstacles.isEmpty && found.allSatisfy { $0.severity == .notice }
        etcdMembers = status.etcdMembers.map(EtcdMemberDocument.init)
        nodes = status.nodes.map { NodeDocument(node: $0, zone: map.zone(of: $0.name) ?? "") }
        shards = map.shards.map {
            ShardDocument(shard: $0, wanted: map.members(of: $0), members: views[$0]?.members.map(\.node) ?? [])
        }
        survives = status.faultTolerance.map(ToleranceDocument.init)
        settings = status.settings.map(SettingsDocument.init)
        lastBackupAtMs = status.lastBackupMilliseconds.map { ExactInteger($0) }
        firstBackupAtMs = status.firstBackupMilliseconds.map { ExactInteger($0) }
        continuousBackups = status.settings?.continuousBackups ?? false
        let used = status.statuses.flatMap(\.databases).map(\.database)
        let limited = status.settings?.databaseLimits.map(\.database) ?? []
        databases = Set(used + limited).sorted().map { DatabaseDocument($0, in: status) }
        events = status.history.map(EventDocument.init)
        nowMs = status.wallMilliseconds
    }
}

private struct DatabaseDocument: Encodable {
    let database: Int
    /// The memory at the node that has most of it. The limit holds for each node, and is 0 if there is none.
    let bytes: Int
    let limitBytes: Int
    let protected: Bool

    init(_ number: Int, in status: ClusterStatus) {
        database = number
        bytes = status.statuses.flatMap(\.databases).filter { $0.database == number }.map(\.bytes).max() ?? 0
        limitBytes = Int(clamping: status.settings?.databaseLimits.first { $0.database == number }?.bytes ?? 0)
        protected = status.settings?.protectedDatabases.contains(number) ?? false
    }
}

private struct EventDocument: Encodable {
    let kind: String
    let nodes: [String]
    let text: String
    let startMs: UInt64
    let endMs: UInt64
    let ongoing: Bool
    let count: Int

    init(_ event: ClusterEvent) {
        kind = event.kind.rawValue
        nodes = event.nodes
        text = event.text
        startMs = event.start
        endMs = event.end
        ongoing = event.isOngoing
        count = event.count
    }
}

private struct SettingsDocument: Encodable {
    let durability: String
    let maxKeyBytes: Int
    let maxValueBytes: Int
    let format: Int

    init(_ settings: SettingsReport) {
        format = settings.format
        durability = settings.levelName
        maxKeyBytes = settings.maxKeyBytes
        maxValueBytes = settings.maxValueBytes
    }
}

private struct ProblemDocument: Encodable {
    let kind: String
    let severity: String
    let nodes: [String]
    let shards: [Int]
    let summary: String
    let remedy: String

    init(_ problem: Problem) {
        kind = problem.kind.rawValue
        severity = problem.severity.rawValue
        nodes = problem.nodes
        shards = problem.shards
        summary = problem.statement
        remedy = problem.remedy
    }
}

/// Whether the cluster survives the loss of any one process, host or zone. `zone` is null if no node declares one.
private struct ToleranceDocument: Encodable {
    let summary: String
    let process: Bool
    let host: Bool
    @Nullable var zone: Bool?

    init(_ tolerance: FaultTolerance) {
        summary = tolerance.summary
        process = tolerance.survives(.process)
        host = tolerance.survives(.host)
        zone = tolerance.scopes.contains(.zone) ? tolerance.survives(.zone) : nil
    }
}

private struct EtcdMemberDocument: Encodable {
    let id: String
    let name: String
    let address: String
    let up: Bool
    let failure: String

    init(_ member: EtcdMember) {
        id = member.id
        name = member.name
        address = member.address
        up = member.failure.isEmpty
        failure = member.failure
    }
}

private struct ShardDocument: Encodable {
    let shard: Int
    /// The nodes that the shard map assigns to the shard.
    let wanted: [String]
    /// The nodes that hold the shard now, with the primary first.
    let members: [String]
}

/// A node's name and location, and in the same object either its `NodeDetails` or an `error`.
private struct NodeDocument: Encodable {
    private enum Key: CodingKey { case node, address, zone, error }

    let node: ClusterStatus.Node
    let zone: String

    func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: Key.self)
        try fields.encode(node.name, forKey: .node)
        try fields.encode(node.address, forKey: .address)
        try fields.encode(zone, forKey: .zone)
        switch node.answer {
        case .success(let status): try NodeDetails(status).encode(to: encoder)
        case .failure(let failure): try fields.encode(failure.message, forKey: .error)
        }
    }
}

private struct NodeDetails: Encodable {
    let serverVersion: String
    let mapEpoch: ExactInteger
    let mapError: String
    let uptimeMs: UInt64
    let memoryBytes: UInt64
    let memoryLimitBytes: ExactInteger
    let memoryBudgetBytes: ExactInteger
    let memoryParts: [String: Int]
    let draining: Bool
    let cluster: String
    let registry: String
    let peers: [PeerDocument]
    let connections: ConnectionsDocument
    let shards: [ReplicaDocument]
    let load: LoadDocument?
    let disk: DiskDocument?
    let busyPercent: Int?

    init(_ status: GetStatusResponse) {
        serverVersion = status.serverVersion
        mapEpoch = ExactInteger(status.mapEpoch)
        mapError = status.mapError
        uptimeMs = status.uptimeMilliseconds
        memoryBytes = status.memoryBytes
        memoryLimitBytes = ExactInteger(status.memoryLimitBytes)
        memoryBudgetBytes = ExactInteger(status.memoryBudgetBytes)
        memoryParts = Dictionary(status.memoryParts.map { ($0.name, $0.bytes) }) { $1 }
        draining = status.isDraining
        cluster = status.cluster
        registry = status.registry
        peers = status.peers.map(PeerDocument.init)
        connections = ConnectionsDocument(status.connections ?? ConnectionUsage())
        shards = status.shards.map(ReplicaDocument.init)
        load = status.load.isEmpty ? nil : LoadDocument(status.load)
        disk = status.host.flatMap(DiskDocument.init)
        busyPercent = status.host?.busyPercent
    }
}

private struct DiskDocument: Encodable {
    let bytes: ExactInteger
    let freeBytes: ExactInteger
    let flushMicroseconds: Int

    init?(_ host: HostUsage) {
        guard host.diskBytes > 0 else { return nil }
        bytes = ExactInteger(host.diskBytes)
        freeBytes = ExactInteger(host.diskFreeBytes)
        flushMicroseconds = host.flushMicroseconds
    }
}

private struct PeerDocument: Encodable {
    let node: String
    let ended: Bool
    let reached: Bool
    let heard: Bool
    let lost: Bool
    let unstable: Bool
    let down: Bool

    init(_ peer: PeerStatus) {
        node = peer.node
        ended = peer.hasEnded
        reached = peer.isReached
        heard = peer.isHeard
        lost = peer.isLost
        unstable = peer.isUnstable
        down = peer.isDown
    }
}

private struct ConnectionsDocument: Encodable {
    let count: Int
    let limit: Int
    let reserved: Int
    let bytes: Int
    let limitBytes: Int
    let endedForMemory: Int
    let turnedAway: Int

    init(_ usage: ConnectionUsage) {
        count = usage.count
        limit = usage.limit
        reserved = usage.reserved
        bytes = usage.bytes
        limitBytes = usage.limitBytes
        endedForMemory = usage.endedForMemory
        turnedAway = usage.turnedAway
    }
}

/// A node's load samples, which the dashboard polls. One array per metric is smaller than one object per sample.
private struct LoadDocument: Encodable {
    let ageMs: [Int]
    let durationMs: [Int]
    let requests: [UInt64]
    let medianMicroseconds: [Int]
    let p99Microseconds: [Int]
    let memoryBytes: [UInt64]
    let ports: [String: PortDocument]

    init(_ samples: [LoadSample]) {
        ageMs = samples.map(\.ageMilliseconds)
        durationMs = samples.map(\.durationMilliseconds)
        requests = samples.map(\.requests)
        medianMicroseconds = samples.map(\.medianMicroseconds)
        p99Microseconds = samples.map(\.p99Microseconds)
        memoryBytes = samples.map(\.memoryBytes)
        ports = Set(samples.flatMap(\.ports).map(\.port)).reduce(into: [:]) { ports, name in
            ports[name] = PortDocument(samples.map { $0.ports.first { $0.port == name } ?? PortLoad() })
        }
    }
}

/// One port's share of each load sample.
private struct PortDocument: Encodable {
    let requests: [UInt64]
    let failed: [UInt64]
    let refused: [UInt64]
    let code: [String]
    let medianMicroseconds: [Int]
    let p99Microseconds: [Int]

    init(_ samples: [PortLoad]) {
        requests = samples.map(\.requests)
        failed = samples.map(\.failed)
        refused = samples.map(\.refused)
        code = samples.map(\.code)
        medianMicroseconds = samples.map(\.medianMicroseconds)
        p99Microseconds = samples.map(\.p99Microseconds)
    }
}

/// One node's replica of a shard. Fields that do not apply to its state are left out.
private struct ReplicaDocument: Encodable {
    let shard: Int
    let state: String
    let keys: UInt64
    let bytes: UInt64
    let tombstones: UInt64
    let source: String?
    let copiedKeys: UInt64?
    let copiedBytes: UInt64?
    let copyElapsedMs: UInt64?
    let copyRemainingMs: UInt64?
    let view: ExactInteger?
    let members: [String]?
    let joining: [String]?
    let digest: String?
    let awaited: [String]?

    init(_ replica: ShardStatus) {
        let copying = replica.state == .joining ? replica : nil
        let inView = replica.view > 0 ? replica : nil
        shard = replica.shard
        state = "\(replica.state)"
        keys = replica.keys
        bytes = replica.bytes
        tombstones = replica.tombstones
        source = copying?.source
        copiedKeys = copying?.copiedKeys
        copiedBytes = copying?.copiedBytes
        copyElapsedMs = copying?.copyElapsedMilliseconds
        copyRemainingMs = replica.copyRemainingMilliseconds > 0 ? replica.copyRemainingMilliseconds : nil
        view = inView.map { ExactInteger($0.view) }
        members = inView?.members.map(\.node)
        joining = inView?.joining.map(\.node)
        digest = inView.map { String($0.digest, radix: 16) }
        awaited = replica.state == .waiting ? replica.awaited : nil
    }
}
