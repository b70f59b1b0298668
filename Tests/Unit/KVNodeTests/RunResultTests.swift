import KVCore
import KVHistory
import KVMembership
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// The entry of a Run lacks its replies, or their unchanged values, and a retry gets them all the same (S5).
@Suite struct RunResultTests {
    private static let session = (1...1000).map(String.init).joined(separator: ",")
    private static let fields = (1...12).flatMap { ["field\($0)", "\($0)" + session.prefix(300)] }
    private static let pipelines = [
        [["GETEX", "text", "EX", "100"]],
        [["GET", "text"], ["INCR", "count"], ["GET", "other"], ["GET", "text"]],
        [["HGETALL", "hash"], ["EXPIRE", "hash", "100"]],
        [["GETRANGE", "text", "10", "3000"], ["INCR", "count"]],
        [["GETRANGE", "text", "10", "300"], ["APPEND", "text", "!"], ["GET", "text"], ["GETDEL", "other"]],
    ]

    private func makeReplicas(without rule: Ablation? = nil) -> Replicas {
        let replicas = Replicas(ablations: Ablations(only: rule))
        let other = String(Self.session.reversed())
        _ = replicas.n1.submit(
            RunRequest([["MSET", "text", Self.session, "other", other], ["HSET", "hash"] + Self.fields])
        )
        replicas.settleCommits()
        return replicas
    }

    private func expectedResponse(to commands: [[String]]) throws -> MutationResponse {
        let replicas = makeReplicas()
        var request = RunRequest(commands)
        request.call = replicas.call()
        let run = replicas.n1.submit(request)
        replicas.settle()
        return try #require(run.response)
    }

    private func entryBytes(of request: RunRequest, at entrance: KeyPath<Replicas, Server>) -> Int {
        let replicas = makeReplicas()
        let before = replicas.n1.node.replicas.withReplica(1) { $0.appendedBytes }
        let run = replicas[keyPath: entrance].submit(request)
        replicas.settle()
        #expect(run.response?.value.count ?? 0 > 3600)
        return replicas.n1.node.replicas.withReplica(1) { $0.appendedBytes } - before
    }

    @Test func anEntryLacksUnchangedValues() {
        let (text, hash) = (RunRequest(Self.pipelines[0]), RunRequest(Self.pipelines[2]))
        #expect(entryBytes(of: text, at: \.n1) < 130 && entryBytes(of: hash, at: \.n1) < 130)
        #expect(entryBytes(of: text, at: \.n2) < 200 && entryBytes(of: hash, at: \.n2) < 650)
    }

    /// n2 forwards the Run, and loses the answer. Before its retry, the values change, and n3 becomes the primary.
    private func retryForwarded(_ commands: [[String]], without rule: Ablation? = nil) throws -> MutationResponse? {
        let replicas = makeReplicas(without: rule)
        let run = replicas.n2.submit(RunRequest(commands))
        let first = try #require(replicas.n2.world.takeSent().first { $0.method == .run })
        _ = replicas.n1.submit(.run, first.payload)
        _ = replicas.n1.submit(RunRequest([["SET", "text", "new"], ["DEL", "hash"]]))
        replicas.settle()
        replicas.publish([replicas.n3, replicas.n2])
        first.complete(.failure(.connectionLost))
        replicas.settle([replicas.n2, replicas.n3])
        return run.response
    }

    /// n1 executes the Run, and all replicas get its entry. n1 is dropped before it hears of that.
    private func retryOwn(_ commands: [[String]], without rule: Ablation? = nil) -> MutationResponse? {
        let replicas = makeReplicas(without: rule)
        let run = replicas.n1.submit(RunRequest(commands))
        for sent in replicas.n1.world.takeSent() {
            _ = replicas.all.first { $0.node.name == sent.node }?.submit(sent.method, sent.payload)
        }
        replicas.publish([replicas.n2, replicas.n3])
        let view = View(shard: 1, number: replicas.view, members: [View.Member(node: "n2", address: "127.0.0.1")])
        var dropped = ReplicaState(redirect: view)
        dropped.view = replicas.view
        replicas.n1.node.replicas.publish(1, dropped)
        replicas.pass(milliseconds: 0)
        #expect(run.isWaiting)
        replicas.n1.node.replicas.withReplica(1) { _ = $0.replace(with: nil) }
        replicas.settle()
        return run.response
    }

    @Test(arguments: pipelines) func aRetryGetsTheRepliesOfTheFirstExecution(commands: [[String]]) throws {
        let expected = try expectedResponse(to: commands)
        #expect(try retryForwarded(commands) == expected)
        #expect(retryOwn(commands) == expected)
    }

    @Test func aRetryNeedsEachRule() throws {
        let commands = Self.pipelines[1]
        let expected = try expectedResponse(to: commands)
        #expect(try retryForwarded(commands, without: Ablation.forwardedReplies) != expected)
        #expect(try retryForwarded(commands, without: Ablation.restoredReplies) != expected)
        #expect(retryOwn(commands, without: Ablation.keptReplies) != expected)
    }

    /// Such a caller could not complete a short result, and neither could a node that marks no attempts.
    @Test(arguments: [RunRequest.Attempt.unspecified, .relayed])
    func aCallWithAnotherIDKeepsItsWholeResult(attempt: RunRequest.Attempt) {
        let replicas = makeReplicas()
        var request = RunRequest(Self.pipelines[1])
        (request.call, request.attempt) = (replicas.call(), attempt)
        let first = replicas.n1.submit(request)
        replicas.settle()
        #expect(first.response != nil && replicas.n1.submit(request).response == first.response)
    }

    @Test func referencesOutsideTheValuesAreMalformed() {
        for slice in [[1, 0, 0, 1], [0, 9, 0, 1], [0, 0, 2, 2]] as [[UInt32]] {
            let results = [
                MutationResponse(value: [1, 2, 3]), MutationResponse(value: slice.withUnsafeBytes(Array.init)),
            ]
            #expect(MutationResponse(value: [7], results: results).restoringReplies() == nil)
        }
    }
}
