import KVWire

/// What a scenario file tells: a cluster, how its nodes misbehave, what the client is to do, and what it must have
/// done. proto/conformance/scenarios/README.md describes the file.
struct Scenario {
    var title = ""
    /// All nodes, in the file's order; those in `unlisted` are not in the shard map, those in `down` refuse
    /// connections.
    var nodes: [String] = []
    var unlisted: Set<String> = []
    var down: Set<String> = []
    /// The members of shard 1, 2, …
    var shards: [[String]] = []
    /// How far the nodes' clock is ahead of this machine's.
    var clockOffsetMilliseconds: Int64 = 0
    var entries: [Item] = []

    /// What happens, in this order.
    enum Item {
        case rule(FaultRule)
        /// No rule so far applies any more.
        case forget
        case put(key: [UInt8], value: [UInt8])
        /// The shard map's file changes, and the shard gets its next view.
        case remap(shard: Int, members: [String])
        /// From now on all nodes have this view of the shard.
        case serve(View)
        /// All nodes lose their deduplication tables.
        case restart
        /// Nothing happens for a while.
        case pause(milliseconds: UInt32)
        case command(ClientCommand)
    }

    /// One line for the client, and what is expected of it.
    struct ClientCommand {
        let lineNumber: Int
        let line: [UInt8]
        var expectations: [ClientExpectation] = []
    }
}

/// What a fake node meets: a new connection, or a request.
enum NodeEvent: String, CaseIterable {
    case connect, get, set, delete, replicate, view

    var isWrite: Bool { self == .set || self == .delete }
}

/// Which nodes are meant.
enum NodeSelector: Hashable {
    case any
    case named(String)
    /// The node that got the first request of the command under way, and those that did not.
    case first, others

    init(_ word: String) {
        self =
            switch word {
            case "*": .any
            case "first": .first
            case "others": .others
            default: .named(word)
            }
    }

    /// - Parameter first: the node that was asked first, or nil if none has been asked yet.
    func contains(_ node: String, first: String?) -> Bool {
        switch self {
        case .any: true
        case .named(let name): node == name
        case .first: node == first
        case .others: first != nil && node != first
        }
    }
}

/// How nodes treat the next requests of some kind.
struct FaultRule {
    let nodes: NodeSelector
    let events: Set<NodeEvent>
    /// How often it applies to each node; then the next rule does.
    let times: Int
    let action: FaultAction
}

/// What a node does instead of answering as it should.
struct FaultAction {
    enum Kind {
        /// Answers as it should.
        case honest
        /// Answers a read with this value, or with none.
        case value([UInt8]?)
        /// - Parameter view: the view to send with the error, if any. A view without members stands for the node's own.
        case error(RPCError, view: View?)
        /// Answers a Replicate as if the primary had replicated the write as this entry of the view.
        case receipt(entry: UInt32)
        /// Never answers.
        case hang
        /// The connection stays open and carries nothing any more, not even the answer to a PING.
        case dead
        /// Closes the connection without an answer, before or after it did what was asked. Then all nodes may restart.
        case cut(executes: Bool, restarts: Bool)
        /// Sends a part of the answer, then closes.
        case half
        /// Has this view of its shard from now on, and answers by it.
        case serve(View)
        /// Announces the end of the connection; closes it, or `answers` and leaves that to the client.
        case goAway(RPCError, answers: Bool)
        /// At this address is another node, or one of another cluster.
        case wrongPeer(String, cluster: String?)
    }

    var kind: Kind
    var delayMilliseconds: Int64 = 0
    /// Frames that a client has to skip come before the answer.
    var isNoisy = false
    /// The answer comes a byte at a time.
    var isDripping = false
}

/// What a client must have done by the end of a command.
struct ClientExpectation {
    let lineNumber: Int
    /// As it stands in the file.
    let text: String
    let check: Check

    enum Check {
        /// The reply, byte for byte.
        case reply([UInt8])
        /// The reply is an error with one of these codes.
        case fails(codes: [String])
        /// How many requests such nodes got.
        case asked(NodeSelector, Set<NodeEvent>, ClosedRange<Int>)
        /// No node got two requests of this kind.
        case eachOnce(Set<NodeEvent>)
        /// The writes had so many different call ids.
        case calls(ClosedRange<Int>)
        /// A node was not asked again sooner than this after it had answered.
        case waited(NodeSelector, Set<NodeEvent>, milliseconds: Int64)
        /// Each request told a timeout of at most this.
        case timeout(Set<NodeEvent>, maxMilliseconds: UInt32)
        /// The cluster must hold this value, or no value if it is nil.
        case stored(key: [UInt8], value: [UInt8]?)
    }
}
