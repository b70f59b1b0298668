import KVAdmin
import KVEventLoop
import KVMetadata
import KVNode
import KVRegistry
import Logging

/// The graceful shutdown of a node, in two phases. It first hands its shards over to other nodes. Only then does it
/// tell its clients to disconnect, so that they find every shard served elsewhere.
struct Drain {
    /// How long clients have to read their responses, after GOAWAY and after the last pending response. It also
    /// restarts whenever a connection closes: Redis clients hear of the drain only with their next reply, so those that
    /// remain are then still in use.
    private static let gracePeriod = Duration.milliseconds(500)
    private static let longestCommand = Duration.seconds(4)
    /// Nodes that share no shard need two of their rare heartbeats to agree on the masters.
    private static let longestAgreement = Duration.seconds(5)
    private static let redirectPeriod = Duration.seconds(2)
    private static let pollInterval = Duration.milliseconds(10)

    private let node: Node
    private let server: EpollServer
    private let timeout: Duration
    private let logger: Logger

    /// - Parameter timeout: applies to each of the two phases.
    init(_ node: Node, _ server: EpollServer, timeout: Duration, _ logger: Logger) {
        self.node = node
        self.server = server
        self.timeout = timeout
        self.logger = logger
    }

    /// Drains the node. Returns the non-empty shards that no other node has taken over.
    /// - Parameter take: gives the registry's contents to the node.
    func run(_ registry: any Registry, hasDisk: Bool, take: (RegistrySnapshot) -> Void) async -> [Int] {
        let handover = Handover(node, registry: registry, clock: SystemTaskClock())
        if await !handover.run(timeout: timeout, take: take, didBegin: { server.setServing(false) }) {
            logger.warning("the drain timed out before all shards were handed over: raise --drain-timeout")
        }
        logger.reportLastHolder(of: node.lastHeldShards, node: node.name, hasDisk: hasDisk)
        await redirectClusterClients()
        let isStranded = await dismissClients()
        await finishRunningCalls(within: isStranded ? Self.gracePeriod : Self.longestCommand)
        return node.lastCopies
    }

    /// Many Redis Cluster clients learn of a change only from MOVED, so the node stays for a while to reply that.
    private func redirectClusterClients() async {
        let tracker = node.redisMasters
        guard tracker.hasClients else { return }
        let deadline = ContinuousClock.now + min(timeout, Self.longestAgreement)
        while ContinuousClock.now < deadline {
            let known = tracker.current
            guard known.isAnnounced, !known.isCutOff, known.masters.contains(where: { $0 != known.own }) else { return }
            if known.isAgreed, !known.hasSlots {
                try? await Task.sleep(for: min(timeout, Self.redirectPeriod))
                return
            }
            try? await Task.sleep(for: Self.pollInterval)
        }
    }

    /// Returns whether the node was left without peers, as when all nodes stop. Its open writes then cannot commit, and
    /// waiting for their timeouts would prolong the outage until the clients' locks expire.
    private func dismissClients() async -> Bool {
        server.beginDraining()
        var isStranded = false
        let deadline = ContinuousClock.now + timeout
        var graceEnd = ContinuousClock.now + Self.gracePeriod
        while server.connectionCount > 0, ContinuousClock.now < graceEnd {
            let connectionCount = server.connectionCount
            try? await Task.sleep(for: Self.pollInterval)
            isStranded = isStranded || node.isStranded
            let isInUse = server.owesAnswers && !isStranded || server.connectionCount < connectionCount
            if isInUse && ContinuousClock.now < deadline {
                graceEnd = ContinuousClock.now + Self.gracePeriod
            }
        }
        return isStranded
    }

    /// An idle Redis connection can begin a command at any moment. The exit must not come between that and its reply.
    private func finishRunningCalls(within limit: Duration) async {
        server.endInput()
        let deadline = ContinuousClock.now + min(timeout, limit)
        while server.owesAnswers, ContinuousClock.now < deadline {
            try? await Task.sleep(for: Self.pollInterval)
        }
    }
}
