import KVCore
import KVMetadata
import KVServerProtocol
import KVWire
import Testing

@testable import KVNode

struct TopTests {
    /// The hot key comes at fixed distances, which a sampler with a fixed distance would see always or never.
    @Test func aHotKeyAndItsClientAreFound() throws {
        let server = Server(owned: [1, 2])
        server.handler.accepted(connection: 1, from: "10.0.0.9")
        let hot = server.key(shard: 3)
        for second in 0..<10 {
            let keys = (0..<2000).map { $0 % 4 == 0 ? hot : Array("cold \(second) \($0)".utf8) }
            _ = server.exchange(keys.flatMap { Server.frame(.get, 1, GetRequest(key: $0).encoded()) })
            server.now += 999
        }
        let top = try server.call(GetTopRequest())
        #expect((1800...2200).contains(top.requestsPerSecond) && top.clients.map(\.address) == ["10.0.0.9"])
        #expect(top.keys.map(\.key) == [hot] && (400...600).contains(top.keys[0].requestsPerSecond))
        server.now += 10_000
        #expect(try server.call(GetTopRequest()).keys.isEmpty)
    }

    @Test func clientsAreRankedByTheTimeOfTheLoop() throws {
        let server = Server()
        server.handler.accepted(connection: 1, from: "frequent")
        server.handler.accepted(connection: 2, from: "costly")
        for _ in 0..<500 { _ = try server.call(GetRequest(key: [1])) }
        server.handler.charge(nanoseconds: 1_000_000_000, to: 1)
        server.handler.charge(nanoseconds: 5_000_000_000, to: 2)
        let clients = try server.call(GetTopRequest()).clients
        #expect(clients.map(\.address) == ["costly", "frequent"])
        #expect(clients.map(\.loopShare) == [0.5, 0.1])
    }

    @Test func theVictimsOfASlowCallDoNotPushItOutOfTheLog() {
        let log = SlowLog()
        log.add(SlowCall(.itself, microseconds: 50_000, endedAt: .zero))
        for second: UInt64 in 0..<200 { log.add(SlowCall(.loop, microseconds: 90_000, endedAt: .zero + 1000 * second)) }
        #expect(log.requests(now: .max).map(\.waitedFor) == ["itself"] + Array(repeating: "loop", count: 32))
    }

    @Test func theSamplesFollowTheRate() {
        var (schedule, now) = (SamplingSchedule(seed: 1), MonotonicTime.zero)
        func samples(ofRequests count: Int) -> Int {
            var samples = 0
            for _ in 0..<count where schedule.isDue() {
                schedule.planNext()
                samples += 1
            }
            now += 1000
            schedule.adapt(now: now)
            return samples
        }
        let counts = [100_000, 100_000, 3200, 3200].map(samples(ofRequests:))
        #expect((300...500).contains(counts[1]) && (70...130).contains(counts[3]))
    }

    @Test func aPrefixOfFewLargeValuesIsFoundAmongManySmallOnes() throws {
        let server = Server()
        for index in 0..<10_000 { _ = try server.call(SetRequest(key: Array("app:user\(index)".utf8), value: [1])) }
        let small = try server.call(GetTopRequest()).recordBytes
        let value = [UInt8](repeating: 1, count: Int(small) / 20)
        for index in 0..<5 { _ = try server.call(SetRequest(key: Array("app:cart:\(index)".utf8), value: value)) }
        let top = try server.call(GetTopRequest())
        let shares = top.prefixes.prefix(3).map {
            "\(String(decoding: $0.prefix, as: UTF8.self)) \((100 * $0.bytes + top.recordBytes / 2) / top.recordBytes)"
        }
        #expect(shares == ["app: 100", "app:user 80", "app:cart: 20"])
    }

    @Test func aPartOfAShardStandsForAllOfIt() {
        var sizes = PrefixSizes(totalBytes: 1_000_000)
        for index in 0..<1000 {
            Array("\(index < 250 ? "a" : "b"):\(index)".utf8).withUnsafeBytes {
                sizes.add($0, bytes: 10, wholeShardBytes: 1_000_000)
            }
        }
        sizes.endShard(recordCount: 100_000)
        #expect(sizes.largest.map { ($0.bytes + 500) / 1000 } == [750, 250])
    }

    @Test func aSlowRequestSaysWhatItWaitedFor() throws {
        let replicas = Replicas(hasDisks: true)
        func flush(_ servers: [Server]) {
            for _ in 0..<2 {
                replicas.deliver(from: replicas.n1, to: replicas.all)
                for server in servers { server.node.flushLog() }
            }
            replicas.n1.run()
        }
        let first = replicas.n1.submit(replicas.set([1], [1]))
        replicas.n1.node.flushLog()
        replicas.pass(milliseconds: 50)
        flush(replicas.all)
        replicas.pass(milliseconds: 1000)
        // Without ticks, the node would conclude that its process was paused.
        replicas.n1.node.context.timerGaps.tick(now: replicas.n1.now)
        let second = replicas.n1.submit(replicas.set([2], [1]))
        flush([replicas.n2])
        // This takes 8 ms, in which n3 answers without its flush.
        replicas.settle()
        replicas.pass(milliseconds: 52)
        flush(replicas.all)
        #expect(first.response != nil && second.response != nil)
        replicas.pass(milliseconds: 1000)
        _ = replicas.n1.submit(GetRequest(key: [3]), timeout: 0, age: 70)
        let slow = try replicas.n1.call(GetTopRequest()).slowRequests
        #expect(
            slow.map { "\($0.method) \($0.key) \($0.durationMilliseconds) \($0.waitedFor)" } == [
                "Set [1] 50 replica", "Set [2] 60 disk", "Get [3] 70 loop",
            ]
        )
    }
}
