import KVCore
import KVMetadata
import KVShardMap
import KVWire

@testable import KVMembership

extension ShardView.Replica {
    /// The replica of a node's first process, with a disk. Node nK has the processes K, K + 10 and so on; each has the
    /// incarnation of the same number.
    static func first(_ node: String, joined: UInt64 = 2) -> Self {
        let number = UInt64(node.dropFirst())!
        return Self(node: node, incarnation: number, process: number, joined: joined, disk: number)
    }
}

extension ShardView {
    /// A view of the replication log that began in view 2, with a minimum of two members. The former replicas that left
    /// after the last view with that minimum are holders.
    static func make(_ number: UInt64, _ members: [String], former: [String: UInt64] = [:], durable: Bool = true)
        -> Self
    {
        var view = ShardView(number: 2, members: members.map { .first($0) })
        (view.number, view.minMembers, view.isDurable, view.durableCopies) = (number, 2, durable, durable ? 2 : 0)
        view.lastWritable = members.count >= 2 ? number : number - 1
        view.former = former.sorted { $0.key < $1.key }.map {
            let minPosition: Version? = durable && $0.value > view.lastWritable ? Version.none : nil
            return Former(replica: .first($0.key), leftIn: $0.value, wallMilliseconds: 0, minPosition: minPosition)
        }
        return view
    }
}

extension ClusterState {
    /// What n1 knows of a cluster whose map gives its one shard to n1, n2 and n3, and in which nobody has answered yet.
    static func ofN1() -> ClusterState {
        var known = ClusterState(node: "n1", process: 1, times: ReplicationTimes(), now: .zero + 100_000)
        let names = ["n1", "n2", "n3"]
        let nodes = Dictionary(uniqueKeysWithValues: names.map { ($0, NodeAddress(host: $0, port: 1)) })
        known.roster.take(try! ShardMap(numShards: 1, nodes: nodes, members: [1: names]), revision: 1)
        for name in names {
            known.register(name, process: ShardView.Replica.first(name).process)
            if name != "n1" { known.links.add(name) }
        }
        return known
    }

    /// The nodes start again, and answer.
    mutating func restart(_ names: String..., hasDisk: Bool = true) {
        for name in names {
            let process = roster.incarnation(of: name) + 10
            register(name, process: process, disk: hasDisk ? nil : process)
            if name != node { hear(name) }
        }
    }

    /// A heartbeat goes each way, and both are answered at once.
    mutating func hear(_ name: String, down: [String] = []) {
        let process = roster.incarnation(of: name)
        var answer = HeartbeatResponse(process: process, wallMilliseconds: wall.milliseconds, hasRoom: true)
        answer.down = down
        _ = links.heartbeatAnswered(name, sentAt: now, answer)
        _ = links.heartbeatReceived(HeartbeatRequest(node: name, process: process))
    }

    /// Time passes in ticks.
    /// - Parameter heard: the nodes that answer meanwhile, each with the nodes to which its links are down.
    mutating func pass(_ milliseconds: UInt64, heard: [String: [String]] = [:], partners: Set<String> = ["n2", "n3"]) {
        var neighborhood = TopologySummary()
        neighborhood.partners = partners
        for _ in 0..<milliseconds / ReplicationTimes.tick {
            links.advance(to: now + ReplicationTimes.tick)
            _ = links.tick(roster, neighborhood)
            for (name, down) in heard { hear(name, down: down) }
            links.refresh(roster)
        }
    }

    private mutating func register(_ name: String, process: UInt64, disk: UInt64? = nil) {
        let disk = disk ?? ShardView.Replica.first(name).disk
        let registration = NodeRegistration(address: NodeAddress(host: name, port: 1), process: process, disk: disk)
        roster.take(registration, of: name, revision: process, now: now)
    }
}

extension Replica {
    mutating func adopt(_ view: ShardView, _ known: ClusterState) {
        adopt(view, HeartbeatResponse.ViewEntry(revision: view.number), change: view.number, known)
    }
}
