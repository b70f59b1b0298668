import KVCore
import KVMembership
import KVNode
import KVShardMap
import KVWire
import Simulation
import Testing

#if ABLATIONS
    /// A write waits somewhere until its caller has long given up. It lands only without its clause of S11.
    @Suite struct LateWriteStoryTests {
        private let all = ["n1", "n2", "n3"]
        private let kinds = LateWriter.Kind.allCases
        private let absenceMilliseconds: UInt64 = 10_000

        /// Sends a write of each kind to a node, runs `meanwhile`, and returns the kinds that have been executed.
        private func executedKinds(
            of writer: LateWriter,
            at node: String,
            in story: Story,
            meanwhile: () -> Void = {}
        ) -> [LateWriter.Kind] {
            let values = kinds.map { writer.write($0, at: node) }
            meanwhile()
            story.cluster.run(milliseconds: 1500)
            return zip(kinds, values).filter { story.cluster.get($0.key, on: story.members[0]) == $1 }.map(\.0)
        }

        /// The first writes after n3's return may be refused, but they show that their connections have caught up.
        private func expectTrust(in writer: LateWriter, _ story: Story) {
            story.waitForMembers(all)
            _ = executedKinds(of: writer, at: "n3", in: story)
            #expect(executedKinds(of: writer, at: "n3", in: story) == kinds, story.log)
        }

        private func cut(_ node: String, from others: [String], in cluster: SimulatedCluster) {
            for other in others {
                cluster.cut(Link(node, other), holds: true)
                cluster.cut(Link(other, node), holds: true)
            }
        }

        /// The connections are new, so only the age of their bytes tells.
        @Test(arguments: [nil, Ablation.writeAge]) func aWakingNodeDiscardsOldWrites(without rule: Ablation?) throws {
            let story = try Story(all, without: rule)
            let writer = LateWriter(story.cluster)
            story.cluster.hang("n3")
            let late = executedKinds(of: writer, at: "n3", in: story) {
                story.cluster.run(milliseconds: absenceMilliseconds)
                story.cluster.resume("n3")
            }
            #expect(late == (rule == nil ? [] : kinds), story.log)
            story.waitForMembers(all)
            #expect(executedKinds(of: writer, at: "n3", in: story) == kinds, story.log)
        }

        /// A reply starts the timeout of the next command, but must not make an old one young again.
        @Test func noCommandOvertakesADiscardedOne() throws {
            let story = try Story(["n1"])
            let writer = LateWriter(story.cluster)
            var replies: [String] = []
            story.cluster.hang("n1")
            writer.send([["SET", "a", "1"], ["PING"], ["SET", "b", "1"]], to: "n1") { replies = $0 }
            story.cluster.run(milliseconds: absenceMilliseconds)
            story.cluster.resume("n1")
            story.cluster.run(milliseconds: 3000)
            #expect(replies == ["-TRYAGAIN", "+PONG", "-TRYAGAIN"], story.log)
        }

        /// Returns the kinds of writes that are executed after a node has hung while their clients timed out.
        private func executedKinds(at node: String, in story: Story, hang: UInt64, timeout: UInt64) -> [LateWriter.Kind]
        {
            story.cluster.run(milliseconds: 100)
            story.cluster.hang(node)
            let values = ImpatientWriter(story.cluster).writeEachKind(at: node, timeoutMilliseconds: timeout)
            #expect(values.count == kinds.count)
            story.cluster.run(milliseconds: hang)
            story.cluster.resume(node)
            story.cluster.run(milliseconds: 1500)
            return zip(kinds, values).filter { story.cluster.get($0.key, on: story.members[0]) == $1 }.map(\.0)
        }

        /// After the longest hang, the primary also refuses a forwarded write as possibly old, and n3 does not retry
        /// for a client that has left. Those writes land only if the age rule is disabled too.
        @Test(arguments: [nil, Ablation.closedConnections], [1000, 1800, 3000] as [UInt64])
        func aWakingNodeRefusesWritesOfClosedConnections(without rule: Ablation?, timeout: UInt64) throws {
            let story = try Story(all, without: rule) { cluster in
                if rule != nil, timeout == 3000 { cluster.ablations = [.closedConnections, .writeAge] }
            }
            let late = executedKinds(at: "n3", in: story, hang: timeout + 50, timeout: timeout)
            #expect(rule == nil ? late.isEmpty : late.contains(.routed) && late.contains(.redis), story.log)
        }

        @Test func writesOfClosedConnectionsAreRefusedWithoutTheAgeRule() throws {
            let story = try Story(all, without: .writeAge)
            #expect(executedKinds(at: "n3", in: story, hang: 3050, timeout: 3000).isEmpty, story.log)
        }

        @Test(arguments: [(500, 100), (1500, 3000)] as [(UInt64, UInt64)])
        func aRefusalNeedsBothAStallAndAClosedConnection(hang: UInt64, timeout: UInt64) throws {
            let story = try Story(["n1"])
            #expect(executedKinds(at: "n1", in: story, hang: hang, timeout: timeout) == kinds, story.log)
        }

        @Test func aShortPauseDiscardsNothing() throws {
            let story = try Story(all)
            story.cluster.hang("n1")
            let executed = executedKinds(of: LateWriter(story.cluster), at: "n1", in: story) {
                story.cluster.run(milliseconds: 500)
                story.cluster.resume("n1")
            }
            #expect(executed == kinds, story.log)
        }

        /// TCP's backoff may bring the client's packets seconds after the node is back in the cluster.
        @Test(arguments: [nil, Ablation.absences], [0, 5000] as [UInt64])
        func aNodeThatWasCutOffDiscardsHeldWrites(without rule: Ablation?, backoff: UInt64) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            #expect(executedKinds(of: writer, at: "n3", in: story) == kinds)
            cluster.registry.cutOff = ["n3"]
            cut("n3", from: ["n1", "n2", LateWriter.machine], in: cluster)
            let late = executedKinds(of: writer, at: "n3", in: story) {
                cluster.run(milliseconds: absenceMilliseconds)
                cluster.registry.cutOff = []
                cluster.tellNodes()
                for link in ["n1", "n2"].flatMap({ [Link("n3", $0), Link($0, "n3")] }) { cluster.mend(link) }
                cluster.run(milliseconds: backoff)
                cluster.mendAll()
            }
            // A node that is not a replica yet forwards only routed writes.
            #expect(rule == nil ? late.isEmpty : late.contains(.routed) && late.contains(.redis), story.log)
            expectTrust(in: writer, story)
        }

        /// A firewall rejects n3's connections, so the other hosts seem to be reachable. It holds the client's packets.
        @Test(arguments: [nil, Ablation.absences], [false, true])
        func aNodeBehindARejectingFirewallDiscardsHeldWrites(without rule: Ablation?, reachesRegistry: Bool) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            #expect(executedKinds(of: writer, at: "n3", in: story) == kinds)
            cluster.registry.cutOff = reachesRegistry ? [] : ["n3"]
            cluster.network.refused = Set(["n1", "n2"].flatMap { [Link("n3", $0), Link($0, "n3")] })
            cut("n3", from: [LateWriter.machine], in: cluster)
            let late = executedKinds(of: writer, at: "n3", in: story) {
                cluster.run(milliseconds: absenceMilliseconds)
                cluster.registry.cutOff = []
                cluster.tellNodes()
                cluster.network.refused = []
                cluster.run(milliseconds: 3000)
                cluster.mendAll()
            }
            #expect(late == (rule == nil ? [] : kinds), story.log)
            expectTrust(in: writer, story)
        }

        /// n3's heartbeats are answered throughout. The client's packets arrive before or after those of its peers.
        @Test(arguments: [nil, Ablation.absences], [false, true])
        func aNodeWithBlockedPortsDiscardsHeldWrites(without rule: Ablation?, isClientFirst: Bool) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            #expect(executedKinds(of: writer, at: "n3", in: story) == kinds)
            cluster.network.holds = { !$0.isAnswer && $0.link.to == "n3" }
            let late = executedKinds(of: writer, at: "n3", in: story) {
                cluster.run(milliseconds: absenceMilliseconds)
                cluster.release {
                    !$0.isAnswer && $0.link.to == "n3" && ($0.link.from == LateWriter.machine) != isClientFirst
                }
                cluster.run(milliseconds: 3000)
                cluster.release()
            }
            #expect(rule == nil ? late.isEmpty : late.contains(.routed) && late.contains(.redis), story.log)
            expectTrust(in: writer, story)
        }

        /// n1 is dropped, and is the primary again when the write arrives. n2 has answered its heartbeats throughout.
        @Test(arguments: [nil, Ablation.absences])
        func aPrimaryWithBlockedPortsDiscardsHeldForwardedWrites(without rule: Ablation?) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            func forward(_ value: String) {
                let request = SetRequest(key: Array("order".utf8), value: Array(value.utf8))
                cluster.send(request, from: "client", to: "n2", isRouted: true, timeoutMilliseconds: 400) { _ in }
            }
            forward("new")
            cluster.run(milliseconds: 500)
            cluster.network.holds = { !$0.isAnswer && $0.link.to == "n1" }
            forward("pending")
            cluster.run(milliseconds: absenceMilliseconds)
            #expect(cluster.set("order", "paid", on: story.members[0]) == "done", story.log)
            cluster.release { !$0.isAnswer && $0.link.to == "n1" && $0.method == .set }
            story.waitForMembers(all)
            cluster.release()
            cluster.run(milliseconds: 1500)
            #expect(cluster.get("order", on: "n1") == (rule == nil ? "paid" : "pending"), story.log)
        }

        /// Only n3 reaches the registry, so it drops its peers, and can serve throughout the partition.
        @Test(arguments: [nil, Ablation.absences], [1, 2])
        func theLastMemberDiscardsHeldWrites(without rule: Ablation?, minMembers: Int) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            try setMinMembers(minMembers, in: story)
            #expect(executedKinds(of: writer, at: "n3", in: story) == kinds)
            cluster.registry.cutOff = ["n1", "n2"]
            cut("n3", from: ["n1", "n2", LateWriter.machine], in: cluster)
            let late = executedKinds(of: writer, at: "n3", in: story) {
                story.waitForMembers(["n3"])
                cluster.run(milliseconds: absenceMilliseconds)
                cluster.registry.cutOff = []
                cluster.tellNodes()
                for link in ["n1", "n2"].flatMap({ [Link("n3", $0), Link($0, "n3")] }) { cluster.mend(link) }
                cluster.run(milliseconds: 5000)
                cluster.mendAll()
            }
            #expect(rule == nil ? late.isEmpty : late.contains(.routed) && late.contains(.redis), story.log)
        }

        /// A crash looks like a partition, so it costs one refusal on each idle connection when the peer returns.
        @Test(arguments: [false, true]) func aNodeThatAcceptsWritesAloneTrustsIdleConnections(isPlanned: Bool) throws {
            let story = try Story(["n1", "n2"])
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            try setMinMembers(1, in: story)
            #expect(executedKinds(of: writer, at: "n1", in: story) == kinds)
            if isPlanned { cluster.processes["n2"]?.node.beginDraining() }
            cluster.run(milliseconds: 1000)
            cluster.crash("n2")
            cluster.run(milliseconds: absenceMilliseconds)
            #expect(executedKinds(of: writer, at: "n1", in: story) == kinds, story.log)
            cluster.run(milliseconds: absenceMilliseconds)
            cluster.start("n2")
            story.waitForMembers(["n1", "n2"])
            cluster.run(milliseconds: 3000)
            #expect(executedKinds(of: writer, at: "n1", in: story) == (isPlanned ? kinds : []), story.log)
        }

        private func setMinMembers(_ count: Int, in story: Story) throws {
            let owners = [1: story.map.members(of: 1)]
            story.cluster.publish(
                try ShardMap(numShards: 1, minMembers: count, nodes: story.map.nodes, members: owners)
            )
            story.cluster.run(milliseconds: 500)
        }

        /// n3 forwards the writes just after it was cut off. The primary itself is never absent.
        @Test(arguments: [nil, Ablation.absences])
        func aPrimaryDiscardsHeldForwardedWrites(without rule: Ablation?) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            cut("n3", from: ["n1", "n2"], in: cluster)
            let late = executedKinds(of: writer, at: "n3", in: story) {
                cluster.run(milliseconds: absenceMilliseconds)
                cluster.mendAll()
            }
            #expect(late == (rule == nil ? [] : kinds), story.log)
            expectTrust(in: writer, story)
        }

        /// The primary sends no heartbeats to a node that has left the shard map, but its writes are still in transit.
        @Test(arguments: [nil, Ablation.absences])
        func aPrimaryDiscardsHeldWritesOfARemovedNode(without rule: Ablation?) throws {
            let story = try Story(all, without: rule)
            let cluster = story.cluster
            let writer = LateWriter(cluster)
            let remainingNodes = story.map.nodes.filter { $0.key != "n3" }
            let smallerMap = try ShardMap(numShards: 1, nodes: remainingNodes, members: [1: ["n1", "n2"]])
            cut("n3", from: ["n1", "n2"], in: cluster)
            let late = executedKinds(of: writer, at: "n3", in: story) {
                story.waitForMembers(["n1", "n2"])
                cluster.publish(smallerMap)
                cluster.run(milliseconds: 2 * absenceMilliseconds)
                cluster.mendAll()
            }
            #expect(late == (rule == nil ? [] : kinds), story.log)
            cluster.publish(story.map)
            expectTrust(in: writer, story)
        }

        /// The write waits at n2, which is taking over. Then all machines sleep.
        @Test(arguments: [nil, Ablation.writeAge]) func aWriteExpiresDuringATakeover(without rule: Ablation?) throws {
            let story = try Story(all, without: rule, isLocal: true)
            let cluster = story.cluster
            story.hold(.gather)
            cluster.crash("n1")
            story.waitForMembers(["n2", "n3"])
            #expect(story.ask(story.request("order", "pending"), "n2").result == nil)
            cluster.hang("n2")
            cluster.release()
            cluster.run(milliseconds: 5)
            cluster.sleep(20_000)
            cluster.resume("n2")
            cluster.run(milliseconds: 3000)
            #expect(cluster.get("order", on: "n2") == (rule == nil ? "nothing" : "pending"), story.log)
        }

        /// The lock expires while its primary hangs, and so does the waiter's timeout.
        @Test(arguments: [nil, Ablation.writeAge]) func aWaiterThatGaveUpGetsNoLock(without rule: Ablation?) throws {
            let story = try Story(["n1"], without: rule)
            let cluster = story.cluster
            #expect(cluster.set("lock", "first", ttlMilliseconds: 2000, on: "n1") == "done")
            let lock = LockRequest(
                key: Array("lock".utf8),
                owner: Array("second".utf8),
                ttlMilliseconds: 60_000,
                waitMilliseconds: 5000
            )
            #expect(story.ask(lock, "n1").result == nil)
            cluster.hang("n1")
            cluster.run(milliseconds: 20_000)
            cluster.resume("n1")
            cluster.run(milliseconds: 1000)
            #expect(cluster.get("lock", on: "n1") == (rule == nil ? "nothing" : "second"), story.log)
        }
    }
#endif
