import KVCore
import KVNode
import KVShardMap
import KVStatus
import KVWire
import Simulation
import TestTiers
import Testing

/// Three nodes with disks. The wall clock of n1, the preferred primary, is two hours off.
@Suite(.slow) struct ClockStoryTests {
    private static let errors: [Int64] = [-7_200_000, 7_200_000]
    private let names = ["n1", "n2", "n3"]
    private let cluster: SimulatedCluster
    private let map: ShardMap

    init() throws {
        (cluster, map) = try makeCluster([names]) { ($0.hasDisks, $0.unaskedCheckpoints) = (true, []) }
    }

    /// Sets a key, and returns when it should expire.
    private func set(_ key: String, seconds: UInt64) -> UInt64 {
        #expect(cluster.set(key, "value", ttlMilliseconds: 1000 * Int64(seconds), on: "n1") == "done")
        return cluster.now + 1000 * seconds
    }

    private func cutPower(thenOffset offset: Int64, starting: [String]) {
        cluster.cutPower(names)
        cluster.run(milliseconds: 10_000)
        cluster.setClock(of: "n1", offset: offset)
        for name in starting { cluster.start(name) }
        #expect(cluster.run(atMost: 45_000) { starting.allSatisfy { cluster.get("none", on: $0) == "nothing" } })
    }

    private func expectExpiry(of key: String, at end: UInt64, sourceLocation: SourceLocation = #_sourceLocation) {
        cluster.run(milliseconds: end - 500 - cluster.now)
        #expect(cluster.get(key, on: "n1") == "value", sourceLocation: sourceLocation)
        cluster.run(milliseconds: 1000)
        #expect(cluster.get(key, on: "n1") == "nothing", sourceLocation: sourceLocation)
    }

    /// A write whose id has the right time.
    private func newCall() -> SetRequest {
        SetRequest(key: [1], value: [1], call: CallID(client: cluster.now, number: 1, firstOpen: 1, began: cluster.now))
    }

    private var problems: [Problem.Kind] { cluster.processes["n2"]?.node.problems.map(\.kind) ?? [] }

    @Test(arguments: errors) func aWrongClockAtBootChangesNothing(error: Int64) {
        let end = set("lock", seconds: 30)
        cutPower(thenOffset: error, starting: names)
        expectExpiry(of: "lock", at: end)
        #expect(cluster.write(newCall(), on: "n1") == "done" && problems.contains(.clockDiffers))
    }

    @Test(arguments: errors) func aClockThatJumpsDoesNotReachTheDisk(error: Int64) {
        cluster.setClock(of: "n1", offset: error)
        cluster.run(milliseconds: 1000)
        #expect(cluster.write(newCall(), on: "n1") == "done")
        let end = set("lock", seconds: 25)
        cutPower(thenOffset: 0, starting: names)
        expectExpiry(of: "lock", at: end)
    }

    @Test(arguments: errors, [false, true]) func twoClocksThatDisagreeEndNothingAndHeal(error: Int64, reboots: Bool) {
        let (old, call) = (set("old", seconds: 80), newCall())
        #expect(cluster.write(call, on: "n1") == "done")
        cutPower(thenOffset: error, starting: ["n1", "n2"])
        cluster.run(milliseconds: 2000)
        #expect(cluster.get("old", on: "n1") == "value" && problems.contains(.noAgreedTime))
        let new = set("new", seconds: 65)
        if reboots { cluster.crash("n1") }
        cluster.setClock(of: "n1", offset: 0)
        cluster.start("n3")
        cluster.run(milliseconds: 5000)
        if reboots { cluster.start("n1") }
        expectExpiry(of: "old", at: old)
        #expect(cluster.isSettled(map) && !problems.contains(.noAgreedTime))
        #expect(cluster.write(newCall(), on: "n1") == "done" && cluster.write(call, on: "n1") != "done")
        cutPower(thenOffset: 0, starting: names)
        expectExpiry(of: "new", at: new)
    }

    /// The checkpoint rewrites the old deadline while the nodes cannot tell the time.
    @Test(arguments: zip(errors, [false, true]))
    func stopsCountForValuesThatWereWrittenWithAnAgreedTime(error: Int64, checkpoints: Bool) {
        let old = set("old", seconds: 65)
        cutPower(thenOffset: error, starting: ["n1", "n2"])
        let new = set("new", seconds: 30)
        for process in cluster.processes.values where checkpoints {
            _ = process.node.advanceCheckpoint(isWanted: true)
            while process.node.advanceCheckpoint() {}
        }
        cluster.run(milliseconds: 1000)
        cutPower(thenOffset: 0, starting: names)
        expectExpiry(of: "old", at: old)
        cluster.run(milliseconds: new - 500 - cluster.now)
        #expect(cluster.get("new", on: "n1") == "value")
    }

    @Test func aStalledDiskDoesNotDelayTheCorrection() {
        let end = set("lock", seconds: 60)
        cutPower(thenOffset: 7_200_000, starting: ["n1", "n2"])
        cluster.start("n3")
        cluster.hungDisks = ["n1"]
        expectExpiry(of: "lock", at: end)
    }

    @Test func aWriteAfterALongSleepDoesNotGoByTheDriftedClock() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1"]) {
            ($0.hasDisks, $0.clocks) = (true, ["n1": MachineClock(pace: 980)])
        }
        cluster.network.conditions.delayMilliseconds = 0...0
        let set = SetRequest(key: Array("lock".utf8), value: Array("value".utf8), ttlMilliseconds: 10_000)
        cluster.sleep(600_000)
        cluster.processes["n1"]?.answer(set, connection: 1, timeoutMilliseconds: 1000) { _ in }
        cluster.run(milliseconds: 20)
        cluster.crash("n1")
        cluster.start("n1")
        #expect(cluster.run(atMost: 8000) { cluster.get("lock", on: "n1") == "value" })
    }

    /// The monotonic clock of n1 gains 72 s. Without a majority, n1 cannot tell that from a step of its wall clock.
    @Test func aCutoffFromADriftedClockIsLoweredButStillCoversLostCalls() throws {
        let story = try Story(["n2"], others: ["n1", "n3", "n4"], isLocal: true) {
            $0.clocks["n1"] = MachineClock(pace: 1020)
        }
        let cluster = story.cluster
        let node = try #require(cluster.processes["n1"]?.node)
        for name in ["n3", "n4"] { cluster.crash(name) }
        cluster.sleep(3_600_000)
        cluster.run(milliseconds: 3000)
        let lostCall = story.request("key", "old")
        #expect(cluster.write(lostCall, on: "n2") == "done")
        cluster.crash("n2")
        cluster.publish(try makeMap([["n1"]]))
        story.waitForMembers(["n1"])
        #expect(cluster.run(atMost: 5000) { node.observedReplica(of: 1).callCutoff > cluster.now + 60_000 }, story.log)

        for name in ["n2", "n3"] { cluster.start(name) }
        cluster.run(milliseconds: 20_000)
        #expect(cluster.write(story.request("key", "new", client: 2), on: "n1") == "done")
        #expect(cluster.write(lostCall, on: "n1").contains("began_ms"))
        #expect(cluster.get("key", on: "n1") == "new")
    }

    /// The monotonic clock loses 12 s. If that counted as a jump of the time, a restart would add it to each deadline.
    @Test func driftDuringALongSleepDelaysNoExpiry() throws {
        let (cluster, _) = try makeCluster([["n1"]], ["n1"]) {
            ($0.hasDisks, $0.clocks, $0.unaskedCheckpoints) = (true, ["n1": MachineClock(pace: 980)], [])
        }
        cluster.network.conditions.delayMilliseconds = 0...0
        cluster.sleep(600_000)
        for (key, ttl): (String, Int64) in [("lock", 1000), ("kept", 0)] {
            let set = SetRequest(key: Array(key.utf8), value: Array("value".utf8), ttlMilliseconds: ttl)
            cluster.processes["n1"]?.answer(set, connection: 1, timeoutMilliseconds: 1000) { _ in }
        }
        cluster.run(milliseconds: 20)
        cluster.crash("n1")
        cluster.run(milliseconds: 2000)
        cluster.start("n1")
        #expect(cluster.run(atMost: 8000) { cluster.get("kept", on: "n1") == "value" })
        #expect(cluster.get("lock", on: "n1") == "nothing")
    }
}
