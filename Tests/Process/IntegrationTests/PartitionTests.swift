import ClusterFixtures
import Foundation
import KVMetadata
import KVWire
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Some connections of a cluster fail, and others work.
    @Suite(.slow, .serialized)
    struct PartitionTests {
        /// The replicas reach the primary, so the view stays as it is.
        @Test func aWriteGetsToAPrimaryThatOnlyOtherNodesReach() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2, 3]]), .links)
            let members = try await cluster.settledMembers()
            cluster.links[members[0]]?.cut(Link.client)
            let set = try await cluster.set("key", "new", "--timeout", "6s")
            #expect(set.exitCode == 0, "\(set.errors)")
            #expect(try await cluster.get("key", "--timeout", "6s").text == "new")
            #expect(try cluster.members(at: members[1]).first == members[0])
        }

        /// No retry would help: each handshake takes longer than the usual second.
        @Test func aCommandWithTimeWaitsForASlowHandshake() async throws {
            let cluster = try await Cluster.own(.mapFile([[1]]), .links)
            try #require(cluster.links["n1"]).state.withLock { $0.openingSeconds = 1.2 }
            let set = try await cluster.set("key", "value", "--timeout", "60s")
            #expect(set.exitCode == 0, "\(set.errors)")
        }

        /// It answers heartbeats, so only the missing answer shows that it fails. With etcd, nobody knows that the old
        /// primary has ended, so both others seem silent to the new one.
        @Test func aReplicaThatGivesANewPrimaryNoTailIsDropped() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2, 3]]), .links, .ownEtcd(members: 1))
            let members = try await cluster.settledMembers()
            #expect(try await cluster.set("key", "value").exitCode == 0)
            // The type of a request's frame, its flags and its method.
            let gather: [UInt8] = [2, 0] + withUnsafeBytes(of: GatherRequest.method.rawValue.littleEndian, Array.init)
            cluster.links[members[2]]?.state.withLock { $0.alter = { $0.dropFirst(4).starts(with: gather) ? [] : $0 } }
            cluster.server(members[0]).signal(SIGKILL)
            try await eventually("the replica is dropped") { cluster.logs.contains("continued without this node") }
            #expect(try await cluster.get("key", "--timeout", "20s").text == "value")
        }

        /// The primary is cut off from the other node and from etcd, and is dropped. The backup reaches both nodes.
        @Test func aBackupHasWhatWasWrittenBeforeIt() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1, 2]]), .links)
            let etcd = try await Etcd.started()
            defer { etcd.signal(SIGKILL) }
            let toEtcd = ["n1": try Link(to: etcd.port), "n2": try Link(to: etcd.port)]
            defer { withExtendedLifetime(toEtcd) {} }
            for (node, link) in toEtcd {
                try cluster.start(node, options: ["--registry", "etcd://127.0.0.1:\(link.port)"])
            }
            let members = try await cluster.settledMembers()
            let (dropped, other) = (members[0], members[1])
            let (old, new) = ((0..<100).map { "old\($0)" }, (0..<300).map { "new\($0)" })
            try #require(try await cluster.shell(old.map { "set \($0) v" }).allSatisfy { $0 == "OK" })

            toEtcd[dropped]?.cut(Link.client)
            cluster.links[other]?.cut(dropped)
            cluster.links[dropped]?.cut(other)
            try await eventually("\(dropped) is dropped") { try cluster.members(at: other) == [other] }
            let writes = new.map { "set \($0) v" } + old.map { "delete \($0)" }
            try #require(try await cluster.shell(writes, "--node", other, "--timeout", "10s").allSatisfy { $0 == "OK" })

            let backup = cluster.directory.appending(path: "backup").path
            let made = try await cluster.run("backup", backup)
            try #require(made.exitCode == 0, "\(made.errors)")
            let second = try await Cluster.own()
            #expect(try await second.run("restore", backup).exitCode == 0)
            let values = try await second.shell((old + new).map { "get \($0)" })
            #expect(values == old.map { _ in "(nil)" } + new.map { _ in "v" })
        }

        /// etcd stands still and a replica dies, so no write can complete. The writers give up and leave. Heartbeats
        /// are the measure: the primary may send little beside them, however many writes wait.
        @Test func writesThatWaitAreNotRepeated() async throws {
            let admin = Dictionary(uniqueKeysWithValues: zip(["n1", "n2", "n3"], try freePorts(3)))
            let cluster = try await Cluster.own(
                .mapFile([[1, 2, 3]]),
                .links,
                .ownEtcd(members: 1),
                .adminPorts(admin)
            )
            let members = try await cluster.settledMembers()
            let (living, dead) = (cluster.links[members[1]]!, cluster.links[members[2]]!)
            try #require(cluster.etcd).signal(SIGSTOP)
            cluster.server(members[2]).signal(SIGKILL)

            func requests(_ method: String) throws -> Int {
                let connection = try RawConnection(admin[members[1]]!)
                connection.send(Array("GET /metrics HTTP/1.1\r\n\r\n".utf8))
                let lines = String(decoding: connection.receiveAll(), as: UTF8.self).split(whereSeparator: \.isNewline)
                let line = lines.first {
                    $0.hasPrefix("shardkv_internal_requests_total{") && $0.contains("\(method)\"")
                }
                return try #require(line?.split(separator: " ").last.flatMap { Int($0) })
            }
            func counts() throws -> [Int] {
                [try requests("Store"), dead.state.withLock { $0.connections }, living.state.withLock { $0.bytes }]
            }
            func duringTenHeartbeats() async throws -> [Int] {
                let (heartbeats, before) = (try requests("Heartbeat"), try counts())
                try await eventually("ten heartbeats") { try requests("Heartbeat") >= heartbeats + 10 }
                return zip(try counts(), before).map(-)
            }

            let writers = try RawConnection.toServer(at: cluster.port(members[0]))
            let sets = (0..<2000).map { SetRequest(key: Array("key\($0)".utf8), value: Array("value".utf8)) }
            let bytesBefore = living.state.withLock { $0.bytes }
            writers.send(RawConnection.frames(sets, timeoutMilliseconds: 1000))
            try await eventually("the other replica has the writes") {
                living.state.withLock { $0.bytes } > bytesBefore + 2000 * "key1000value".utf8.count
            }
            // Heartbeats are padded for three leases after a link has gone down.
            for _ in 1...2 { _ = try await duringTenHeartbeats() }
            writers.close()
            let later = try await duringTenHeartbeats()
            #expect(later[0] < 100 && later[1] < 2000 && later[2] < 20_000, "Stores, connections, bytes: \(later)")
        }
    }
}
