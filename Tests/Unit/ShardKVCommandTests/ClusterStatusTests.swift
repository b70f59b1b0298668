import KVCore
import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import KVWire
import ShardKVServer
import Testing

@testable import ShardKVCommand

@Suite struct ClusterStatusTests {
    private func map() throws -> ShardMap {
        try ShardMap(
            json: Array(
                """
                {"numShards": 2,
                 "nodes": {"n1": {"address": "127.0.0.1", "port": 9001}, "n2": {"address": "127.0.0.1", "port": 9002}},
                 "shards": {"1": ["n1", "n2"], "2": ["n1"]}}
                """.utf8
            )
        )
    }

    private func answer(_ node: String, _ shards: [ShardStatus], mapError: String = "") -> ClusterStatus.Node {
        .init(
            name: node,
            address: "127.0.0.1:9001",
            answer: .success(
                GetStatusResponse(
                    node: node,
                    serverVersion: "1",
                    mapEpoch: 7,
                    shardCount: 2,
                    uptimeMilliseconds: 5,
                    memoryBytes: 3 << 20,
                    memoryLimitBytes: 0,
                    shards: shards,
                    mapError: mapError,
                    isDraining: false,
                    registry: "/registry",
                    problems: mapError.isEmpty ? [] : [Problem.mapRefused(at: node, mapError).report]
                )
            )
        )
    }

    private func shard(_ number: Int, _ state: ShardState, keys: UInt64 = 10) -> ShardStatus {
        ShardStatus(shard: number, state: state, keys: keys, bytes: 100, tombstones: 0)
    }

    @Test func onlySettledAndKnownTokensAreCompared() throws {
        func reported(_ other: TokensInForce?) throws -> [String] {
            let nodes = try [("n1", TokensInForce(fingerprint: "a")), ("n2", other)].map { name, tokens in
                var status = try answer(name, []).answer.get()
                status.tokens = tokens
                return ClusterStatus.Node(name: name, address: "", answer: .success(status))
            }
            return try ClusterStatus(map: map(), nodes: nodes).problems.filter { $0.kind == .tokensDiffer }.flatMap(
                \.nodes
            )
        }
        for harmless in [nil, TokensInForce(fingerprint: "a"), TokensInForce(fingerprint: "b", isNew: true)] {
            #expect(try reported(harmless).isEmpty)
        }
        for other in [TokensInForce(fingerprint: "b"), TokensInForce()] { #expect(try reported(other) == ["n2"]) }
    }

    @Test func aClusterIsReadyWhenEveryMemberServes() throws {
        let n1 = answer("n1", [shard(1, .serving), shard(2, .serving)])
        let ready = ClusterStatus(map: try map(), nodes: [n1, answer("n2", [shard(1, .serving)])])
        #expect(ready.obstacles == [])
        let joining = ClusterStatus(map: try map(), nodes: [n1, answer("n2", [shard(1, .joining)])])
        #expect(joining.obstacles == ["n2: does not serve yet: shard 1"])
        let absent = ClusterStatus(map: try map(), nodes: [n1, answer("n2", [])])
        #expect(absent.obstacles == ["n2: does not serve yet: shard 1"])
    }

    @Test func aNodeThatHasNotHeardOfItsDropDoesNotServe() throws {
        var (newer, older) = (shard(1, .serving), shard(1, .serving))
        (newer.view, newer.members) = (9, [View.Member(node: "n1", address: "", port: 0, incarnation: 1)])
        older.view = 8
        let nodes = [answer("n1", [newer, shard(2, .serving)]), answer("n2", [older])]
        #expect(ClusterStatus(map: try map(), nodes: nodes).obstacles == ["n2: does not serve yet: shard 1"])
    }

    @Test(arguments: [ShardState.serving, .waiting]) func onlyANodeThatServesHasTheLastCopy(state: ShardState) throws {
        var last = shard(1, state)
        (last.view, last.members) = (9, [View.Member(node: "n1", address: "", port: 0, incarnation: 1)])
        let status = ClusterStatus(map: try map(), nodes: [answer("n1", [last]), answer("n2", [shard(1, .waiting)])])
        #expect(StatusReport(status).text.contains("do not stop n1") == (state == .serving))
    }

    @Test func aSilentNodeIsShownAsSuch() throws {
        let silent = ClusterStatus.Node(
            name: "n2",
            address: "127.0.0.1:9002",
            answer: .failure(.init("UNAVAILABLE: refused"))
        )
        var coming = shard(2, .joining)
        (coming.source, coming.copiedKeys, coming.copiedBytes) = ("n3", 4, 2048)
        let status = ClusterStatus(
            map: try map(),
            nodes: [answer("n1", [shard(1, .serving), coming, shard(3, .leaving)], mapError: "no nodes"), silent]
        )
        #expect(
            StatusReport(status).text == """
                ! [node_down] n2 does not answer, and 1 shard lacks a replica: check the node's host and network; \
                if the node is permanently lost, replace it: shardkv node replace n2 NEW --address HOST:PORT
                ! [map_refused] n1: the newest shard map is refused: no nodes: correct the map; \
                shardkv shardmap check FILE lists its errors
                survives nothing: one more failure can cause an outage

                NODE  ADDRESS         ZONE  VERSION  STATE        SHARDS  KEYS  MEMORY   EPOCH  MOVES
                n1    127.0.0.1:9001  -     1        up           1       30    3.0 MiB  7      1 joining, 1 leaving
                n2    127.0.0.1:9002  -     -        unreachable  -       -     -        -      -

                n2: UNAVAILABLE: refused
                n1 copies shard 2 from n3 (4 keys, 2.0 KiB)
                registry /registry

                """
        )
        #expect(status.obstacles.contains("n2: UNAVAILABLE: refused"))
        #expect(
            status.document.jsonText.contains(
                #"{"address":"127.0.0.1:9002","error":"UNAVAILABLE: refused","node":"n2","zone":"127.0.0.1"}"#
            )
        )
    }

    @Test func onlyAClusterWithoutProblemsIsReady() throws {
        let n2 = answer("n2", [shard(1, .serving)])
        let ready = ClusterStatus(map: try map(), nodes: [answer("n1", [shard(1, .serving), shard(2, .serving)]), n2])
        #expect(StatusReport(ready).text.hasPrefix("ready\nsurvives "))
        let moving = ClusterStatus(
            map: try map(),
            nodes: [answer("n1", [shard(1, .serving), shard(2, .joining)]), n2]
        )
        #expect(StatusReport(moving).text.hasPrefix("not ready yet: n1: does not serve yet: shard 2\nsurvives "))
    }

    @Test func ofManyShardsTheFirstAreNamed() {
        #expect([3].listedShards == "shard 3")
        #expect((1...9).listedShards == "shards 1, 2, 3, 4, 5, 6, 7, 8, 9")
        #expect((1...10).listedShards == "shards 1, 2, 3, 4, 5, 6, 7, 8 and 2 more")
    }

    /// Shard 1 on n1 and n2, with these digests, after so many writes.
    private func look(_ first: UInt64, _ second: UInt64, writes: (UInt32, UInt32) = (1, 1)) throws -> ClusterStatus {
        var shards = [shard(1, .serving), shard(1, .serving)]
        (shards[0].digest, shards[1].digest) = (first, second)
        shards[0].lastVersion = Version(view: 1, count: writes.0)
        shards[1].lastVersion = Version(view: 1, count: writes.1)
        let nodes = [answer("n1", [shards[0], shard(2, .serving)]), answer("n2", [shards[1]])]
        return ClusterStatus(map: try map(), nodes: nodes)
    }

    @Test func aMemberThatLacksAWriteIsNotCalledWrong() throws {
        var (diverged, stuck) = (try look(5, 6), try look(5, 6, writes: (2, 1)))
        (diverged.differing, stuck.differing) = ([1], [1])
        #expect(StatusReport(diverged).text.hasPrefix("! [replicas_differ] shard 1: the replicas differ"))
        #expect(!diverged.isReady)
        #expect(StatusReport(stuck).text.hasPrefix("! [writes_wait] shard 1: writes wait for n2") && !stuck.isReady)
        #expect(!StatusReport(stuck).text.contains("restart"))
    }

    @Test func replicasDifferIfTheyStayAsTheyAre() throws {
        #expect(try look(5, 6).differing(since: look(5, 6)) == [1])
        // Somebody writes.
        #expect(try look(5, 6).differing(since: look(4, 5)) == [])
        #expect(try !look(5, 5).mayDiffer)
    }
}
