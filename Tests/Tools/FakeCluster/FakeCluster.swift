import KVCore
import KVShardMap
import KVWire
import Synchronization

/// The nodes of a scenario, without I/O and without a clock: decides what each does with what it receives, and
/// remembers what it was asked.
final class FakeCluster: Sendable {
    private static let name = "fake"

    /// What a node does about a frame.
    struct Reaction {
        var bytes: [UInt8] = []
        var delayMilliseconds: Int64 = 0
        /// The bytes go one by one.
        var isDripping = false
        /// Then the connection ends.
        var closes = false
        /// The node reads nothing more from the connection, and leaves it open.
        var stopsReading = false
        /// The bytes hold a GOAWAY, and the connection stays open.
        var drains = false
    }

    /// A request that a node got.
    struct Request: Sendable {
        let command: Int
        let node: String
        let event: NodeEvent
        let arrivedAt: UInt64
        /// When the answer left, or nil if none did.
        var answeredAt: UInt64?
        let timeoutMilliseconds: UInt32
        let call: CallID
    }

    struct State {
        /// Each node's views, by shard. A node may be behind.
        var views: [String: [Int: View]] = [:]
        var rules: [(rule: FaultRule, uses: [String: Int])] = []
        var store = FakeStore()
        var commands = CommandLog()
        var audit = CallAudit()
        /// The node that got the command's first request.
        var first: String?
        var requests: [Request] = []
        /// What no client may send.
        var violations: [String] = []
        /// The client has opened its first connection.
        var hasClient = false
    }

    let state = Mutex(State())
    let map: ShardMap
    private let clockOffsetMilliseconds: Int64
    /// The ports of all nodes.
    private let ports: [String: Int]

    /// The shards' first views are as the map wants them.
    init(_ map: ShardMap, clockOffsetMilliseconds: Int64, ports: [String: Int]) {
        self.map = map
        self.clockOffsetMilliseconds = clockOffsetMilliseconds
        self.ports = ports
        for shard in map.shards { serve(View(shard, number: View.Number.first, map.members(of: shard))) }
    }

    /// All nodes have this view from now on.
    func serve(_ view: View) {
        state.withLock { state in
            for node in ports.keys { serve(view, at: node, &state) }
        }
    }

    /// A shard has other members, by the next view.
    func serve(_ shard: Int, _ members: [String]) {
        let newest = state.withLock { $0.views.values.compactMap { $0[shard]?.number }.max() ?? 0 }
        serve(View(shard, number: newest + 1, members))
    }

    func serve(_ view: View, at node: String, _ state: inout State) {
        state.views[node, default: [:]][view.shard] = located(view)
    }

    /// With the ports of its members.
    func located(_ view: View) -> View {
        var view = view
        for index in view.members.indices { view.members[index].port = UInt16(ports[view.members[index].node]!) }
        return view
    }

    /// Records that a client violated the protocol.
    func violation(_ what: String) { state.withLock { $0.violations.append(what) } }

    /// The nodes' clock at a time of this machine's.
    func clock(_ wallMilliseconds: UInt64) -> UInt64 {
        UInt64(Int64(wallMilliseconds) + clockOffsetMilliseconds)
    }

    /// Returns a node's reaction to a new connection, or nil if the node stays silent.
    func connected(to node: String, wall: UInt64) -> Reaction? {
        state.withLock { state in
            state.hasClient = true
            let action = state.takeAction(node, .connect)
            var reaction = Reaction(delayMilliseconds: action.delayMilliseconds)
            var hello = Hello(
                serverTimeMilliseconds: clock(wall),
                limits: Limits(),
                node: node,
                serverVersion: "fake",
                mapEpoch: map.epoch ?? 0,
                cluster: Self.name
            )
            switch action.kind {
            case .hang, .dead: return nil
            case .cut: reaction.closes = true
            case .half:
                reaction.bytes = Array(frame(.hello, hello).dropLast())
                reaction.closes = true
            case .goAway(let error, _):
                reaction.bytes = frame(.goAway, error)
                reaction.closes = true
            case .wrongPeer(let name, let cluster):
                (hello.node, hello.cluster) = (name, cluster ?? Self.name)
                reaction.bytes = frame(.hello, hello)
            default: reaction.bytes = frame(.hello, hello)
            }
            return reaction
        }
    }
}

extension FakeCluster.State {
    /// Of the first rule that applies.
    mutating func takeAction(_ node: String, _ event: NodeEvent) -> FaultAction {
        // Before the first request of a command, the node that gets it is the first.
        let index = rules.firstIndex { rule, uses in
            rule.events.contains(event) && rule.nodes.contains(node, first: first ?? node)
                && uses[node, default: 0] < rule.times
        }
        guard let index else { return FaultAction(kind: .honest) }
        rules[index].uses[node, default: 0] += 1
        return rules[index].rule.action
    }
}

extension View {
    /// Its members' ports are not known yet.
    init(_ shard: Int, number: UInt64, _ members: [String]) {
        self.init(
            shard: shard,
            number: number,
            members: members.map { Member(node: $0, address: "127.0.0.1", port: 0, incarnation: 1) }
        )
    }
}
