import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVWire
import Simulation
import Testing

/// One shard whose messages take a millisecond, unless the story holds them back. Its first owner is the primary.
struct Story {
    /// What has become of a request so far.
    final class Answer<Response> {
        var result: Result<Response, RPCError>?
        var response: Response? { try? result?.get() }
    }

    let cluster: SimulatedCluster
    let map: ShardMap

    /// - Parameters:
    ///   - others: nodes that run, but have no replica yet.
    ///   - isLocal: the others notice a crash at once.
    init(
        _ owners: [String],
        others: [String] = [],
        without rule: Ablation? = nil,
        isLocal: Bool = false,
        _ configure: (SimulatedCluster) -> Void = { _ in }
    ) throws {
        map = try makeMap([owners])
        (cluster, _) = try makeCluster([[owners[0]]], owners + others, isLocal: isLocal) {
            $0.ablations = rule.map { [$0] } ?? []
            $0.network.conditions.delayMilliseconds = 1...1
            $0.registry.delayMilliseconds = 1...1
            configure($0)
        }
        // They join one after the other, so that they are members in this order.
        for count in 1...owners.count {
            cluster.publish(try makeMap([Array(owners.prefix(count))]))
            waitForMembers(Array(owners.prefix(count)))
        }
        cluster.run(milliseconds: 2000)
    }

    var view: UInt64 { cluster.view(of: 1)?.number ?? 0 }
    var members: [String] { cluster.view(of: 1)?.members.map(\.node) ?? [] }
    var log: Comment { Comment(rawValue: cluster.events.suffix(60).joined(separator: "\n")) }

    /// Time passes until the shard has these members, the first one as its primary.
    func waitForMembers(_ names: [String], sourceLocation: SourceLocation = #_sourceLocation) {
        let isThere = cluster.run(atMost: 20_000) { members.first == names.first && Set(members) == Set(names) }
        #expect(isThere, log, sourceLocation: sourceLocation)
        cluster.run(milliseconds: 10)
    }

    func waitForJoining(_ name: String, sourceLocation: SourceLocation = #_sourceLocation) {
        let isThere = cluster.run(atMost: 5000) { cluster.view(of: 1)?.joining.contains { $0.node == name } == true }
        #expect(isThere, log, sourceLocation: sourceLocation)
    }

    /// All these processes end, and then start again.
    func restart(_ names: [String], sourceLocation: SourceLocation = #_sourceLocation) {
        for name in names { cluster.crash(name) }
        for name in names { cluster.start(name) }
        #expect(cluster.run(atMost: 20_000) { cluster.isSettled(map) }, log, sourceLocation: sourceLocation)
    }

    /// A node reaches neither the others nor the registry. Clients still reach it.
    func isolate(_ name: String) {
        cluster.registry.cutOff = [name]
        for other in cluster.processes.keys where other != name {
            for link in [Link(name, other), Link(other, name)] { cluster.cut(link, holds: false) }
        }
    }

    /// Holds back the requests of these methods, for one node or for all.
    func hold(_ methods: Method..., to name: String? = nil) {
        cluster.network.holds = { !$0.isAnswer && methods.contains($0.method) && name ?? $0.link.to == $0.link.to }
    }

    /// A Set with a call id.
    func request(_ key: String, _ value: String, client: UInt64 = 1, number: UInt64 = 1) -> SetRequest {
        let call = CallID(client: client, number: number, firstOpen: number, began: cluster.now)
        return SetRequest(key: Array(key.utf8), value: Array(value.utf8), call: call)
    }

    /// Sends a request, and lets enough time pass for an answer that waits for nothing.
    @discardableResult
    func ask<Request: RequestMessage>(_ request: Request, _ name: String) -> Answer<Request.Response> {
        let answer = Answer<Request.Response>()
        cluster.send(request, from: "client", to: name, timeoutMilliseconds: 10_000) { answer.result = $0 }
        cluster.run(milliseconds: 10)
        return answer
    }

    /// - Returns: the value or "nothing", or nil if the node does not answer at once.
    func peek(_ key: String, on name: String) -> String? {
        ask(GetRequest(key: Array(key.utf8)), name).response.map {
            $0.wasFound ? String(decoding: $0.value, as: UTF8.self) : "nothing"
        }
    }
}

extension Network.Packet {
    var isAppendEntries: Bool { method == .appendEntries && !isAnswer }

    /// An AppendEntries request of one shard with more than its view and its commit.
    var hasEntries: Bool { isAppendEntries && (request as! AppendEntriesRequest).batches.count > 64 }
}
