import KVMetadata
import KVNode
import KVOperations
import KVShardMap
import KVWire
import ShardKVServer
import Testing

@testable import KVAdmin
@testable import KVStatus
@testable import ShardKVCommand

@Suite struct StatusReportTests {
    private func rows(_ text: String) -> Int {
        text.split(separator: "\n", omittingEmptySubsequences: false).reduce(0) { $0 + $1.count / 120 + 1 }
    }

    /// The last third of the nodes is dead. The others wait or copy, and report every kind of problem at length.
    @Test(arguments: [3, 12, 60]) func anOutageFitsTheScreen(nodeCount: Int) throws {
        let map = try ShardMap.of(
            hosts: (1...nodeCount).map { "shardkv-\($0).shardkv.production.svc.cluster.local" },
            shards: (0..<256).map { shard in (0..<3).map { (shard + $0) % nodeCount + 1 } }
        )
        let words = String(repeating: "word ", count: 100)
        let nodes = map.nodeNames.enumerated().map { index, name -> ClusterStatus.Node in
            var status = GetStatusResponse(node: name, registry: words)
            status.shards = map.shards(of: name).map {
                ShardStatus(shard: $0, state: $0 % 2 == 0 ? .waiting : .joining, source: "n1")
            }
            status.problems = Problem.Kind.allCases.dropFirst(index < 2 ? 0 : 25).map {
                Problem($0, .warning, name + words, remedy: words).report
            }
            let isDead = 3 * index >= 2 * nodeCount
            return .init(
                name: name,
                address: "\(map.nodes[name]!)",
                answer: isDead ? .failure(.init(words)) : .success(status)
            )
        }
        let status = ClusterStatus(map: map, nodes: nodes)
        let (report, whole) = (StatusReport(status), StatusReport(status, showsAll: true).text)
        let text = report.text
        for failure in [report.failure, report.readinessFailure] {
            let line = try #require(failure).line
            #expect(rows("$ shardkv status\n\(text)\(line)\n") <= 50, "\(text)")
        }
        #expect(text.contains("unreachable") && text.contains("more problems; --all shows them"))
        #expect(whole.prefix(100) == text.prefix(100) && !whole.contains("…"))
    }

    @Test func manyWarningsDoNotHideACriticalProblem() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.statuses["n1"]?.problems = (1...40).map {
            Problem(.linkDown, .warning, "link \($0)", remedy: "").report
        }
        #expect(StatusReport(cluster.status).failure == nil)
        cluster.statuses["n2"]?.problems = [Problem(.memoryFull, .critical, "full", remedy: "").report]
        let report = StatusReport(cluster.status)
        #expect(report.text.contains("! [link_down] link 18\n! [memory_full] full\n… and 22 more problems"))
        #expect(report.failure?.exitCode == 3 && report.readinessFailure == nil)
    }

    @Test func silenceAloneIsNotCritical() throws {
        var cluster = try ObservedCluster(nodes: 2)
        for (name, exitCode) in [("n1", Int32(1)), ("n2", 2)] {
            cluster.silence(name, hasEnded: true)
            #expect(StatusReport(cluster.status).failure?.exitCode == exitCode)
            #expect(StatusReport(cluster.status).readinessFailure?.exitCode == 2)
        }
    }

    @Test(arguments: [false, true]) func theWaitForRequestIDsShows(besideAProblem: Bool) throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.statuses["n1"]?.shards[0].idsRefusedMilliseconds = 4000
        if besideAProblem { cluster.silence("n3") }
        #expect(
            StatusReport(cluster.status).text.contains("not ready yet: after the restart, writes with a request_id")
        )
    }

    @Test func aRecoveryFitsTheScreenAndShowsEachOutcome() {
        var report = RecoverOutput()
        func add(_ answer: RecoverResponse, for shard: Int) {
            report.steps.append(Recovery.Step(shard: shard, answer: answer))
        }
        for shard in 1...254 {
            add(RecoverResponse(text: "\(shard / 2) s old", outcome: .olderCopy), for: shard)
        }
        add(RecoverResponse(text: "whole", outcome: .nothingLost), for: 255)
        add(RecoverResponse(text: "EMPTY", outcome: .allLost), for: 256)
        let text = report.preview(on: Screen(isLimited: true))
        #expect(rows(text) <= 45 && text.contains("shard 255: whole\n"))
        #expect(text.hasPrefix("shard 256: EMPTY\nshard 1: 0 s old\nshards 2, 3: 1 s old\n"))
    }

    @Test func recoverSaysWhichShardsStillWait() {
        let outcomes: [Int: RecoveryOutcome] = [1: .olderCopy, 2: .stillWaits]
        let steps = outcomes.map { Recovery.Step(shard: $0, answer: RecoverResponse(text: "", outcome: $1)) }
        #expect(
            RecoverOutput(steps: steps, applied: [1, 2]).result(without: .node("n2")) == """
                shard 1 continues without n2
                shard 2: accepted the loss of n2, but still waiting; run shardkv recover again

                """
        )
    }

    @Test func numbersThatJavaScriptWouldRoundAreStrings() {
        let numbers = [ExactInteger(9_007_199_254_740_991), ExactInteger(9_007_199_254_740_993)]
        #expect(numbers.jsonText == #"[9007199254740991,"9007199254740993"]\#n"#)
    }
}
