package import KVCluster
import KVSharding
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

    init(_ samples: [LoadSample]) {
        ageMs = samples.map(\.ageMilliseconds)
        durationMs = samples.map(\.durationMilliseconds)
        requests = samples.map(\.requests)
        medianMicroseconds = samples.map(\.medianMicroseconds)
        p99Microseconds = samples.map(\.p99Microseconds)
        memoryBytes = samples.map(\.memoryBytes)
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
