import Fuzzing
import KVCore
import KVMetadata
import KVWire
import TestTiers
import Testing

@testable import KVNode

/// Fuzzes a follower, which forwards payloads without encoding them again, with the weakest tokens.
@Suite(.slow) struct ForwardingFuzzTests {
    private static let tokens = """
        viewer read \(TokenDigest(of: Array("viewer".utf8))) prefix=key prefix={db0}:key
        writer read,write \(TokenDigest(of: Array("writer".utf8))) prefix=key prefix={db0}:key
        """
    private static let host = "10.0.0.9"

    private let replicas: Replicas

    init() throws { replicas = Replicas(rules: AccessRules(try AccessList(Self.tokens))) }

    @Test(arguments: ["viewer", "writer"], 1...2 as ClosedRange<UInt64>)
    func aCallerSetsNoFieldOfTheForwardingNode(token: String, seed: UInt64) throws {
        let (n1, n2) = (replicas.n1, replicas.n2)
        let honest = (0..<20).map { Array("honest \($0)".utf8) }
        for key in honest { replicas.store(key, key) }
        var fuzzer = RequestFuzzer(seed: seed, knowledge: .init(shardCount: 1, nodes: ["n1", "n2"], now: 0, epoch: 1))
        var forwardedCount = 0
        for _ in 0..<300 {
            for method in Method.all.map(\.method) where method.isWrite || method == .get {
                fuzzer.knowledge.now = n2.world.wall.milliseconds
                let payload = fuzzer.payload(of: method)
                n2.setLease(false)
                n2.handler.access.update(1) {
                    ($0.isMember, $0.token, $0.host) = (false, TokenDigest(of: Array(token.utf8)), Self.host)
                }
                _ = n2.submit(method, payload)
                n2.handler.access.update(1) { ($0.isMember, $0.token) = (true, nil) }
                for sent in n2.world.takeSent() where sent.method == method {
                    // For a hash slot, the follower first asks in its own name whether the database is sharded.
                    if method == .run, try isQuestion(sent.payload, about: payload) {
                        sent.complete(.failure(RPCError(.invalidArgument, "refused")))
                        continue
                    }
                    forwardedCount += 1
                    try check(sent, isForwarding: payload, for: token)
                    let id = n1.submit(method, sent.payload)
                    replicas.settle()
                    // A refusal ends the call, so that no retry is taken for the next request.
                    let answer = n1.answer(to: id).flatMap { $0.header.code == 0 ? $0 : nil }
                    sent.complete(answer.map { .success($0) } ?? .failure(RPCError(.invalidArgument, "refused")))
                    fuzzer.hear(answer?.payload ?? [])
                }
            }
        }
        #expect(forwardedCount > 10)
        for key in honest { #expect(try n1.call(GetRequest(key: key)).value == key) }
        if token == "viewer" { #expect(try n1.call(GetShardContentsRequest(shard: 1)).values.count == honest.count) }
    }

    private func isQuestion(_ sent: [UInt8], about original: [UInt8]) throws -> Bool {
        sent == RunRequest(database: try RunRequest(decoding: original).database, readOnly: true).encoded()
    }

    /// Checks that the primary decodes the caller's request, with the follower's values in the fields that nodes set.
    private func check(_ sent: World.Sent, isForwarding original: [UInt8], for token: String) throws {
        let (request, grant, hasNodeCall) = try sent.payload.withUnsafeBytes { payload in
            let envelope = try #require(Envelope(payload))
            return (Array(envelope.request), Array(envelope.encodedGrant), envelope.hasNodeCall)
        }
        #expect(try CallerGrant(decoding: grant).name == token)

        func compare<Write: MutationRequest & Equatable>(_ adjust: (inout Write, Write) -> Void) throws {
            var expected = try Write(decoding: original)
            let found = try Write(decoding: request)
            #expect(hasNodeCall == expected.callerID.isNone)
            if hasNodeCall {
                #expect(found.call.lane == 0 && found.call.client >> 63 == 1)
                expected.call = found.call
            }
            expected.view = replicas.view
            adjust(&expected, found)
            #expect(found == expected)
        }
        switch sent.method {
        case .get:
            var expected = try GetRequest(decoding: original)
            expected.view = View.Number.unknown
            #expect(try GetRequest(decoding: request) == expected)
        case .set: try compare { (_: inout SetRequest, _) in }
        case .delete: try compare { (_: inout DeleteRequest, _) in }
        case .increment: try compare { (_: inout IncrementRequest, _) in }
        case .touch: try compare { (_: inout TouchRequest, _) in }
        case .transact: try compare { (_: inout TransactRequest, _) in }
        case .run:
            try compare { (run: inout RunRequest, _) in
                run.clientHost = Self.host
                run.attempt = hasNodeCall ? .first : .relayed
            }
        case .lock:
            try compare { (lock: inout LockRequest, found) in
                (lock.ticket, lock.waitMilliseconds, lock.ageMilliseconds) = (found.ticket, found.waitMilliseconds, 0)
            }
        default: Issue.record("compare the fields of \(sent.method.name)")
        }
    }
}
