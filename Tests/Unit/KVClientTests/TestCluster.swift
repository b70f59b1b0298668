import KVClient
import KVCore
import KVShardMap
import KVWire
import Synchronization
import Testing

typealias TestClient = ClusterClient<TestNetwork, TestWorld>

/// One shard on the given nodes, and a client for it.
struct TestCluster {
    let world = TestWorld()
    let network: TestNetwork
    let client: TestClient

    init(
        _ members: [String],
        balancer: any Balancer = InOrder(),
        isPrompt: Bool = false,
        replicatesWrites: Bool = false
    )
        throws
    {
        network = TestNetwork(world, isPrompt: isPrompt)
        client = TestClient(
            map: try Self.map(members),
            sender: network,
            time: world,
            balancer: balancer,
            random: .greatest,
            replicatesWrites: replicatesWrites
        )
    }

    static func map(_ members: [String]) throws -> ShardMap {
        let nodes = Set(["n1", "n2", "n3", "n4"] + members).sorted()
        let addresses = nodes.enumerated().map { ($1, NodeAddress(host: "127.0.0.1", port: 9000 + $0)) }
        return try ShardMap(numShards: 1, nodes: Dictionary(uniqueKeysWithValues: addresses), members: [1: members])
    }

    /// Milliseconds.
    var now: UInt64 { world.monotonicMilliseconds }

    // MARK: Calls

    /// Begins a read.
    func startGet(_ key: String = "k", isHedged: Bool = false, timeout: UInt64 = 1000) -> Pending<GetResponse> {
        let pending = Pending<GetResponse>()
        let request = GetRequest(key: Array(key.utf8))
        pending.cancel = client.get(request, isHedged: isHedged, timeoutMilliseconds: timeout, pending.end)
        return pending
    }

    /// Begins a write.
    func start(_ request: some MutationRequest, timeout: UInt64 = 3000) -> Pending<MutationResponse> {
        let pending = Pending<MutationResponse>()
        pending.cancel = client.write(request, timeoutMilliseconds: timeout, pending.end)
        return pending
    }

    func startSet(_ value: String, timeout: UInt64 = 3000) -> Pending<MutationResponse> {
        start(SetRequest(key: Array("k".utf8), value: Array(value.utf8)), timeout: timeout)
    }

    func end<Output>(of pending: Pending<Output>) throws -> Output {
        world.run { pending.outcome != nil }
        return try #require(pending.outcome, "the call does not end").get()
    }

    func get(_ key: String = "k", isHedged: Bool = false, timeout: UInt64 = 1000) throws -> String? {
        let response = try end(of: startGet(key, isHedged: isHedged, timeout: timeout))
        return response.wasFound ? String(decoding: response.value, as: UTF8.self) : nil
    }

    @discardableResult
    func write(_ request: some MutationRequest, timeout: UInt64 = 3000) throws -> MutationResponse {
        try end(of: start(request, timeout: timeout))
    }

    @discardableResult
    func set(_ value: String, if condition: WriteCondition? = nil, timeout: UInt64 = 3000) throws -> MutationResponse {
        try write(SetRequest(key: Array("k".utf8), value: Array(value.utf8), condition: condition), timeout: timeout)
    }

    /// Puts a value in place without the client.
    func store(_ value: String) { network.store(Array(value.utf8), "k") }
}

/// A call that was begun.
final class Pending<Output: Sendable>: Sendable {
    private struct State {
        var outcome: Result<Output, CallFailure>?
        var cancel: @Sendable () -> Void = {}
    }

    private let state = Mutex(State())

    var outcome: Result<Output, CallFailure>? { state.withLock { $0.outcome } }
    var failure: CallFailure? { if case .failure(let failure) = outcome { failure } else { nil } }
    var cancel: @Sendable () -> Void {
        get { state.withLock { $0.cancel } }
        set { state.withLock { $0.cancel = newValue } }
    }

    @Sendable func end(_ outcome: Result<Output, CallFailure>) {
        state.withLock { state in
            precondition(state.outcome == nil, "a call ends once")
            state.outcome = outcome
        }
    }
}

/// Reads go to the first member.
struct InOrder: Balancer {
    func first(of nodes: [NodeState], route: Route, now: UInt64) -> Int { 0 }
}

extension View {
    /// Of shard 1; the first member is the primary.
    init(_ number: UInt64, _ members: String..., incarnation: UInt64 = 1) {
        self.init(
            shard: 1,
            number: number,
            members: members.map { Member(node: $0, address: "127.0.0.1", port: 9, incarnation: incarnation) }
        )
    }
}
