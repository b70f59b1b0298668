import KVClient
import KVCore
import KVShardMap
import KVWire
import Synchronization

/// Three servers that take a millisecond for a request each, and a client that sends reads at a given rate whatever
/// becomes of them.
final class OverloadSimulation: Sendable {
    struct Phase {
        let seconds: Double
        let readsPerSecond: Double
    }

    struct Read {
        /// In microseconds.
        let began: UInt64
        var answeredAt: UInt64?
    }

    static let capacity = 3000.0
    private static let timeoutMilliseconds: UInt64 = 200

    private let world = TestWorld()
    private let servers: QueueingServers
    private let client: ClusterClient<QueueingServers, TestWorld>
    private let phases: [Phase]
    private let random: Mutex<SeededRandom>
    private let reads = Mutex<[Read]>([])
    private let start: UInt64

    var attempts: Int { servers.requestCount }
    var callCount: Int { reads.withLock { $0.count } }

    /// - Parameter isProtected: false disables bounded queues, deadlines, budget and balancing.
    init(isProtected: Bool, phases: [Phase], seed: UInt64) throws {
        self.phases = phases
        random = Mutex(SeededRandom(seed: seed))
        start = world.monotonicMicroseconds
        servers = QueueingServers(world, isBounded: isProtected)
        let generator = Mutex(SeededRandom(seed: seed + 1))
        client = ClusterClient(
            map: try TestCluster.map(["n1", "n2", "n3"]),
            sender: servers,
            time: world,
            balancer: isProtected ? LeastCostBalancer() : RoundRobinBalancer(),
            attemptMilliseconds: 100,
            random: RandomSource { generator.withLock { $0.next() } },
            limitsRetries: isProtected
        )
    }

    func run() {
        arrive()
        world.run()
    }

    /// The answered reads of those that began in a span of seconds, a second.
    func goodput(from begin: Double, to end: Double) -> Double {
        Double(latencies(from: begin, to: end).count) / (end - begin)
    }

    /// Of the reads that were answered, sorted, in milliseconds.
    func latencies(from begin: Double, to end: Double) -> [Double] {
        reads.withLock { $0 }
            .filter { (begin..<end).contains(Double($0.began - start) / 1e6) }
            .compactMap { read in read.answeredAt.map { Double($0 - read.began) / 1000 } }
            .sorted()
    }

    private func arrive() {
        let now = world.monotonicMicroseconds
        var end = 0.0
        let phase = phases.first { phase in
            end += phase.seconds * 1e6
            return Double(now - start) < end
        }
        guard let phase else { return }
        let gap = random.withLock { Double.random(in: 0...2e6 / phase.readsPerSecond, using: &$0) }
        world.after(microseconds: 1 + UInt64(gap)) { self.arrive() }
        let number = reads.withLock { reads in
            reads.append(Read(began: now))
            return reads.count - 1
        }
        client.get(GetRequest(key: [1]), timeoutMilliseconds: Self.timeoutMilliseconds) { result in
            guard case .success = result else { return }
            self.reads.withLock { $0[number].answeredAt = self.world.monotonicMicroseconds }
        }
    }
}

/// Servers that answer one request after the other.
final class QueueingServers: ClusterSender {
    private struct Waiting {
        let deadline: UInt64
        let answer: @Sendable (RPCError?) -> Void
    }

    private struct State {
        var queues: [String: [Int: Waiting]] = [:]
        var order: [String: [Int]] = [:]
        var busy: Set<String> = []
        var requestCount = 0
    }

    private static let serviceMicroseconds: UInt64 = 1000
    /// How many requests a server lets wait.
    private static let mostWaiting = 30

    private let world: TestWorld
    private let isBounded: Bool
    private let state = Mutex(State())

    /// - Parameter isBounded: refuse what can't be answered in time, and leave out what nobody waits for.
    init(_ world: TestWorld, isBounded: Bool) {
        self.world = world
        self.isBounded = isBounded
    }

    var requestCount: Int { state.withLock { $0.requestCount } }

    func follow(_ map: ShardMap) {}
    func learn(_ member: View.Member) {}

    func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let isOpen = Mutex(true)
        let end = { @Sendable (error: RPCError?) in
            let isFirst = isOpen.withLock { isOpen in
                defer { isOpen = false }
                return isOpen
            }
            if isFirst {
                completion(error.map { .failure($0) } ?? .success(GetResponse(wasFound: false) as! Request.Response))
            }
        }
        let deadline = world.monotonicMicroseconds + UInt64(timeoutMilliseconds) * 1000
        let (number, isRefused) = state.withLock { state in
            state.requestCount += 1
            let number = state.requestCount
            if isBounded, state.order[node, default: []].count >= Self.mostWaiting { return (number, true) }
            state.order[node, default: []].append(number)
            state.queues[node, default: [:]][number] = Waiting(deadline: deadline, answer: end)
            return (number, false)
        }
        if isRefused {
            world.after(microseconds: 200) { end(overloaded) }
            return {}
        }
        serve(node)
        let stop = world.after(milliseconds: UInt64(timeoutMilliseconds)) {
            end(RPCError(.deadlineExceeded, "no answer", reason: .indeterminate))
        }
        return {
            stop()
            if self.isBounded { self.state.withLock { _ = $0.queues[node]?.removeValue(forKey: number) } }
            end(RPCError(.cancelled, "cancelled", reason: .indeterminate))
        }
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32
    ) async throws(RPCError) -> Request.Response {
        preconditionFailure("the simulation has no tasks")
    }

    /// Begins with the next request, if there is one and the server is idle.
    private func serve(_ node: String) {
        let now = world.monotonicMicroseconds
        let next = state.withLock { state -> Waiting? in
            guard !state.busy.contains(node) else { return nil }
            while let number = state.order[node]?.first {
                state.order[node]!.removeFirst()
                guard let waiting = state.queues[node]?.removeValue(forKey: number) else { continue }
                if isBounded, waiting.deadline <= now { continue }
                state.busy.insert(node)
                return waiting
            }
            return nil
        }
        guard let next else { return }
        world.after(microseconds: Self.serviceMicroseconds) {
            self.state.withLock { _ = $0.busy.remove(node) }
            next.answer(nil)
            self.serve(node)
        }
    }
}
