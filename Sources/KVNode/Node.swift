import KVCore
package import KVDiskLog
package import KVMembership
package import KVSecurity
package import KVSharding
package import KVStorage
package import KVWire
import Synchronization

/// One server of the cluster without its sockets: the shards that it has replicas of, and all that it answers.
///
/// Requests come in through handlers, one for each thread (`makeHandler`). Which replicas there are, and what they may
/// do, is decided by the node's `ReplicationCoordinator`; requests only read the outcome, in `table` and `directory`.
package final class Node: Sendable {
    package let name: String
    /// A random number that distinguishes the processes of one node.
    package let process: UInt64
    package let cluster: ClusterIdentity
    package let settings: NodeSettings
    package let pool: MemoryPool
    package let budget: MemoryBudget
    package let redis: RedisSupport
    /// The number of buckets in each store's digests.
    let bucketCount: Int
    let times: ReplicationTimes
    let ablations: Ablations

    /// Nil = the node keeps its records in memory only.
    let log: NodeLog?
    let environment: any NodeEnvironment
    let proofs: MembershipProofs
    let info: NodeInfo

    let table: ShardTable
    let reclamation = EpochReclamation()
    /// For threads that have no handler: one at a time.
    private let readSection: Mutex<EpochReclamation.ReadSection>
    let report: @Sendable (ReplicationEvent) -> Void
    let replication: Mutex<ReplicationCoordinator>
    let directory: ShardDirectory
    let forwarder: Forwarder
    let lockQueues = LockQueues()
    let inboxes = LoopInboxes()
    let copies: Copies
    let kept: KeptCopies
    let upkeep = Upkeep()

    package var shardCount: Int { table.shardCount }

    /// How a node copies shards.
    package struct CopyOptions: Sendable {
        /// The rate limit of all copies together. 0 = unlimited.
        package var bytesPerSecond = 0
        package var pageBytes = 256 << 10

        package init() {}
    }

    /// A node without replicas until it has read the registry (`registryChanged`).
    /// - Parameters:
    ///   - process: random, greater than 0; the one under which the node is registered.
    ///   - settings: the cluster's, until the node reads newer ones from the registry.
    ///   - log: where its records go too.
    ///   - found: what the log held at the start, in stores of `pool`.
    ///   - asideFolder: where the node writes the copies that it sets aside.
    ///   - bucketCount: of each store's digests, the same on all nodes; nil = what suits the number of shards.
    ///   - report: told what an operator may want to know; called by any thread that works for the node.
    package init(
        name: String,
        process: UInt64,
        cluster: ClusterIdentity,
        settings: ClusterSettings,
        pool: MemoryPool,
        serverVersion: String,
        registry: String = "",
        times: ReplicationTimes = ReplicationTimes(),
        copyOptions: CopyOptions = CopyOptions(),
        ablations: Ablations = [],
        bucketCount: Int? = nil,
        log: RecordLog? = nil,
        found: FoundRecords? = nil,
        asideFolder: (any AsideFolder)? = nil,
        environment: any NodeEnvironment,
        report: @escaping @Sendable (ReplicationEvent) -> Void = { _ in }
    ) {
        self.name = name
        self.process = process
        self.cluster = cluster
        self.settings = NodeSettings(settings)
        self.pool = pool
        budget = MemoryBudget(pool: pool)
        redis = RedisSupport(budget: budget)
        self.bucketCount = bucketCount ?? BucketLayout.bucketCount(shardCount: cluster.shardCount)
        self.times = times
        self.ablations = ablations
        self.environment = environment
        self.log = log.map {
            NodeLog(
                $0,
                process: process,
                routing: cluster.routing,
                asideFolder: asideFolder,
                now: environment.now
            )
        }
        self.report = report
        proofs = MembershipProofs(secret: ClusterSecret(cluster.secret))
        let startedAt = environment.now
        info = NodeInfo(serverVersion: serverVersion, registry: registry, startedAt: startedAt)
        directory = ShardDirectory(node: name, shardCount: cluster.shardCount)
        forwarder = Forwarder(
            directory: directory,
            environment: environment,
            times: times,
            client: Self.randomNumber(1, of: process) | 1 << 63,
            budget: budget
        )
        kept = KeptCopies(found?.copies ?? [:])
        copies = Copies(copyOptions)
        readSection = Mutex(reclamation.makeReadSection())
        let streams = StreamSettings(
            pool: pool,
            budget: budget,
            log: self.log,
            ablations: ablations,
            seed: Self.randomNumber(0, of: process),
            routing: cluster.routing,
            cluster: self.settings,
            observer: environment.streamObserver
        )
        streams.clockOffset.set(wall: environment.wall, at: startedAt)
        table = ShardTable(shardCount: cluster.shardCount, settings: streams)
        precondition(
            Sweeper.tombstoneRetentionMilliseconds > times.longestCall + 2 * times.bulk,
            "a tombstone outlives what may be under way"
        )
        let lookUpCopy: ReplicationCoordinator.CopyLookup = { [kept, table, inboxes] shard in
            if let copy = kept[shard] { return copy.state }
            let (state, loops) = table.withStream(shard) { $0.copyState }
            if loops != 0 { inboxes.tell(loops, of: shard) }
            return state
        }
        replication = Mutex(
            ReplicationCoordinator(
                node: name,
                process: process,
                shardCount: cluster.shardCount,
                times: times,
                disabled: ablations.ofMembership,
                intactSince: found?.intactSince,
                now: startedAt,
                copies: lookUpCopy
            )
        )
    }

    deinit { table.deallocate() }

    /// A handler for one thread; the thread calls its `maintain`, which does that thread's share of the background
    /// work.
    /// - Parameters:
    ///   - answers: takes what comes later than its batch.
    ///   - rules: nil = clients need no token.
    package func makeHandler(answers: any LateAnswers, rules: AccessRules? = nil) -> NodeHandler {
        NodeHandler(node: self, answers: answers, rules: rules)
    }

    /// The Redis ports of the cluster's nodes, by name.
    package var redisAddresses: [String: NodeAddress] { membership { $0.redisAddresses } }

    /// The members of the shard that has a key, the primary first.
    package func members(holding key: [UInt8]) -> [String] {
        directory.view(of: key.withUnsafeBytes(cluster.routing.shard))?.members.map(\.node) ?? []
    }

    /// What was answered since the start, by method.
    package var requestTotals: [RequestMeter.Total] { info.requestTotals }

    /// The requests since the start, by the name in the access list.
    package var requestsByToken: [String: Int] { info.requestsByToken }

    func isShard(_ number: Int) -> Bool { number >= 1 && number <= shardCount }

    func check(shard: Int) throws(RPCError) {
        if !isShard(shard) {
            throw RPCError(.invalidArgument, "there is no shard \(shard): the cluster has \(shardCount)")
        }
    }

    /// One of a series of numbers that are as random as the process's own.
    func randomNumber(_ index: UInt64) -> UInt64 { Self.randomNumber(index, of: process) }

    private static func randomNumber(_ index: UInt64, of process: UInt64) -> UInt64 {
        var random = SeededRandom(seed: process)
        for _ in 0..<index { _ = random.next() }
        return random.next()
    }

    /// For threads without a handler: runs `body`, which is short, where no store that it finds in the table is
    /// released.
    func withStores<Result>(_ body: () -> Result) -> Result {
        readSection.withLock { readSection in
            readSection.begin()
            defer { readSection.end() }
            return body()
        }
    }
}
