import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVRedisCommands
import KVShardMap
import KVStorage
import KVWire
import SimulatedDisk
import Synchronization

@testable import KVNode
@testable import KVReplica

extension Ablations {
    /// Disables one rule, or none.
    init(only rule: Ablation?) { self.init([rule].compactMap(\.self)) }
}

/// The nodes n1, n2 and n3, whose views, leases and network are in the hands of a test. They begin as the members of
/// all shards in view 2, with n1 as the primary.
final class Replicas {
    let n1: Server
    let n2: Server
    let n3: Server
    let disks: [SimulatedDisk]
    private(set) var view: UInt64 = 1
    /// Requests between nodes that have arrived, and have no answer yet.
    private var arrived: [(request: World.Sent, at: Server, id: UInt32)] = []
    private var callNumber: UInt64 = 0

    var all: [Server] { [n1, n2, n3] }

    init(
        shardCount: Int = 1,
        maxValueBytes: Int = 1 << 20,
        memoryLimitBytes: Int = 0,
        hasDisks: Bool = false,
        members: Int = 3,
        ablations: Ablations = [],
        rules: AccessRules? = nil,
        scripts: RedisSupport.ScriptRunnerFactory? = nil
    ) {
        let disks = hasDisks ? (1...3).map { SimulatedDisk(seed: $0) } : []
        let servers = (0..<3).map { index in
            Server(
                name: "n\(index + 1)",
                shardCount: shardCount,
                limits: Limits(maxKeyBytes: 100, maxValueBytes: maxValueBytes),
                memoryLimitBytes: memoryLimitBytes,
                durableLog: hasDisks ? try! disks[index].startLog() : nil,
                ablations: ablations,
                rules: rules,
                scripts: scripts
            )
        }
        (n1, n2, n3, self.disks) = (servers[0], servers[1], servers[2], disks)
        for server in servers {
            server.handler.access.update(1) { $0.isMember = true }
            // The coordinator publishes once that it has no replicas, and then leaves them to the test.
            server.node.membership.withCoordinator {
                _ = $0.step(.leave(by: server.now), now: server.now, wall: server.world.wall)
            }
        }
        publish(Array(servers.prefix(members)))
        settle()
        if hasDisks { flush(servers) }
    }

    /// Puts a new view in force at its replicas. All members get a lease.
    /// - Parameters:
    ///   - members: the primary first.
    ///   - shards: by default all.
    ///   - isReady: the primary has the tails of the others.
    func publish(
        _ members: [Server],
        joining: [Server] = [],
        shards: ClosedRange<Int>? = nil,
        isReady: Bool = true,
        isNew: Bool = true,
        change: (inout ReplicaState) -> Void = { _ in }
    ) {
        if isNew { view += 1 }
        func names(_ servers: [Server]) -> [View.Member] {
            servers.map { View.Member(node: $0.node.name, address: "127.0.0.1", port: 9000) }
        }
        for server in members + joining {
            let (isMember, isFirst) = (members.contains { $0 === server }, members[0] === server)
            for shard in shards ?? 1...server.node.shardCount {
                var replicaState = ReplicaState(
                    redirect: View(shard: shard, number: view, members: names(members), joining: names(joining))
                )
                replicaState.role = ReplicaRole(isMember: isMember, isPrimary: isFirst && isReady)
                replicaState.view = view
                replicaState.joined = server.node.directory.replicaState(of: shard)?.joined ?? view
                replicaState.logStart = 2
                replicaState.isFirstMember = isFirst
                replicaState.others = (members + joining).filter { $0 !== server }.map(\.node.name)
                if !disks.isEmpty { replicaState.flushQuorum = max(members.count - 1, min(members.count, 2)) }
                change(&replicaState)
                if server.node.table.store(shard) == nil { server.node.replicas.host(shard) }
                server.node.replicas.publish(shard, replicaState)
                server.setLease(isMember, of: shard)
            }
        }
    }

    /// Carries the requests that wait at `source` to their recipients, and the answers back.
    /// - Returns: whether there was anything to carry.
    @discardableResult
    func deliver(from source: Server, to targets: [Server]) -> Bool {
        source.run()
        let requests = source.world.takeSent(to: targets.map(\.node.name))
        for request in requests {
            let target = targets.first { $0.node.name == request.node }!
            arrived.append((request, target, target.submit(request.method, request.payload)))
        }
        let count = arrived.count
        arrived.removeAll { request, target, id in
            guard let frame = target.answer(to: id) else { return false }
            request.complete(.success(frame))
            return true
        }
        source.run()
        return !requests.isEmpty || arrived.count < count
    }

    /// Lets these nodes talk until they have nothing to say. That takes some milliseconds.
    func settle(_ servers: [Server]? = nil) {
        let servers = servers ?? all
        for _ in 0..<4 {
            while servers.map({ deliver(from: $0, to: servers) }).contains(true) {}
            pass(milliseconds: 2)
        }
    }

    /// `settle`, and then the commits that nobody has asked for arrive too.
    func settleCommits() {
        settle()
        pass(milliseconds: ReplicationSender.commitDelay.upperBound)
        settle()
    }

    /// Lets these nodes flush their logs, and all nodes talk about it.
    func flush(_ servers: [Server]) {
        for server in servers { server.node.flushLog() }
        settle()
    }

    /// Moves all clocks, and runs all timers.
    func pass(milliseconds: UInt64) {
        for server in all {
            server.now += milliseconds
            for timer in server.world.takeTimers() { timer() }
        }
    }

    /// The id of the next call of a client that closes none.
    func call() -> CallID {
        callNumber += 1
        return CallID(client: 7, number: callNumber, firstOpen: 1, began: n1.world.wall.milliseconds)
    }

    /// A new call, as a client that knows the view sends it.
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Int64 = 0) -> SetRequest {
        SetRequest(key: key, value: value, ttlMilliseconds: ttl, view: view, call: call())
    }

    /// Writes through n1, and lets all replicas learn that it is committed.
    func store(_ key: [UInt8], _ value: [UInt8], ttl: Int64 = 0) {
        let write = n1.submit(set(key, value, ttl: ttl))
        settle()
        n1.node.replicas.withReplica(key.withUnsafeBytes(n1.node.cluster.routing.shard(of:))) {
            _ = $0.wantWatermarks(through: $0.last)
        }
        while all.map({ deliver(from: $0, to: all) }).contains(true) {}
        precondition(write.response != nil, "a write to a shard that is well succeeds")
    }
}

extension Server {
    /// Of shard 1.
    var last: Version { node.replicas.withReplica(1) { $0.last } }
    var commit: Version { node.replicas.withReplica(1) { $0.commit } }
    var tailBytes: Int { node.replicas.withReplica(1) { $0.tail.byteCount } }

    func setLease(_ isHeld: Bool, of shard: Int = 1) {
        node.table.gate(shard).pointee.readsUntil.store(isHeld ? .max : .zero, ordering: .relaxed)
    }

    /// What the table of shard 1 has, committed or not, and whatever the deadline.
    func record(_ key: [UInt8]) -> (value: [UInt8]?, version: Version, deadline: UInt64)? {
        key.withUnsafeBytes { key in
            let hash = node.pool.hash(key)
            return node.replicas.withReplica(1) { replica in
                replica.store?.stripe(hash).find(key, hash: hash).map {
                    ($0.kind == .live ? Array($0.value) : nil, $0.version, $0.expiresAt)
                }
            }
        }
    }
}

extension SimulatedDisk {
    /// A log that keeps 4 KiB in memory, and drops what is more.
    func startLog() throws -> WriteAheadLog {
        var configuration = WriteAheadLog.Configuration()
        configuration.segmentBytes = 64 << 10
        configuration.frameBytes = 512
        configuration.maxBufferedBytes = 4 << 10
        let identity = LogIdentity(cluster: "test", node: "n1")
        let logReplay = try LogReplay(disk: self, identity: identity, configuration: configuration)
        while logReplay.loadNext({ _ in }) {}
        return try logReplay.start(now: World().now.milliseconds)
    }
}
