import Foundation
import Fuzzing
import KVCore
import KVWire
import TestTiers
import Testing

@testable import KVNode

/// Requests that no client of ours sends, to every method of kv.proto, in one process: a number that meets arithmetic
/// which traps ends the tests. `scripts/test.sh fuzz` sends them to real servers.
@Suite(.slow) struct FuzzTests {
    /// Of each method, for a seed.
    private static let requests =
        (ProcessInfo.processInfo.environment["SHARDKV_FUZZ_ITERATIONS"].flatMap(Int.init) ?? 2000) / 20

    private let server = Server(shardCount: 4)

    private func makeFuzzer(seed: UInt64) -> RequestFuzzer {
        RequestFuzzer(
            seed: seed,
            knowledge: .init(
                shardCount: 4,
                nodes: ["n1", "n2"],
                now: server.now.milliseconds,
                epoch: server.node.mapEpoch
            )
        )
    }

    /// Sends requests to these methods, and lets time pass.
    private func send(_ fuzzer: inout RequestFuzzer, to methods: [Method]) {
        for number in 0..<UInt32(Self.requests) {
            for method in methods {
                var frames = server.exchange(Server.frame(method, number, fuzzer.payload(of: method)))
                if frames.isEmpty, method == .watch || method == .lock {
                    server.now += 20_000
                    frames = server.exchange([])
                }
                if frames.isEmpty, method == .delete {
                    // A Delete that withdraws a Lock is answered two milliseconds later (L4).
                    server.now += 2
                    frames = server.exchange([])
                }
                if frames.isEmpty {
                    // It names another node, which is not there.
                    let asked = method == .rebuildRegistry ? .getRegistryCopy : method
                    for sent in server.world.takeSent() where sent.method == asked { sent.complete(.failure(.refused)) }
                    while asked != method, case let timers = server.world.takeTimers(), !timers.isEmpty {
                        for timer in timers { timer() }
                    }
                    frames = server.exchange([])
                }
                #expect(frames.count == 1 && frames[0].header.requestID == number, "\(method.name)")
                let status = frames.first.flatMap { StatusCode(rawValue: UInt8(truncatingIfNeeded: $0.header.code)) }
                #expect(status != nil && status != .internal)
                // This node has no disk, and a write that is repeated or passed on may ask for one all the same.
                #expect(status != .unknown || method.isWrite)
                fuzzer.hear(frames.first?.payload ?? [])
            }
            if fuzzer.chance(0.1) { server.now += fuzzer.pick([1, 100, 70_000]) }
            fuzzer.knowledge.now = server.now.milliseconds
            server.node.tick()
            server.node.runHousekeeping()
            _ = server.handler.maintain(now: server.now)
        }
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func everyRequestIsAnswered(seed: UInt64) {
        var fuzzer = makeFuzzer(seed: seed)
        server.introduce()
        send(&fuzzer, to: Method.all.map(\.method).filter { $0 != .introduce })
    }

    /// Whatever clients send, the values of others stay, and each key can be written again.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func clientsHarmOnlyTheirOwnKeys(seed: UInt64) throws {
        let honest = (0..<100).map { Array("honest \($0)".utf8) }
        for key in honest { _ = try server.call(SetRequest(key: key, value: key)) }
        var fuzzer = makeFuzzer(seed: seed)
        send(&fuzzer, to: Method.all.filter { !$0.name.hasPrefix("kv.PeerService.") }.map(\.method))

        for key in honest { #expect(try server.call(GetRequest(key: key)).value == key) }
        for shard in 1...4 {
            let records = try server.call(GetShardContentsRequest(shard: shard)).values
            #expect(!records.isEmpty)
            for record in records {
                #expect(server.key(record.key, isOf: shard) && !record.version.isNone)
                #expect(try server.call(SetRequest(key: record.key, value: [1])) == MutationResponse())
            }
        }
    }
}

extension Server {
    /// From now on the connection is another server's.
    fileprivate func introduce() {
        handler.access.update(1) { $0.isMember = true }
    }

    fileprivate func key(_ key: [UInt8], isOf shard: Int) -> Bool {
        key.withUnsafeBytes { Int(RoutingHash.fnv1($0) % UInt32(node.shardCount)) + 1 } == shard
    }
}
