import KVCore
import KVMembership
import KVMetadata
import Testing

@testable import KVStatus

@Suite struct EventTests {
    /// n1 and n3, which observe n2.
    private struct Scene {
        let logs = ["n1": EventLog(), "n2": EventLog(), "n3": EventLog()]
        var trackers = ["n1": OutageTracker(), "n3": OutageTracker()]
        var now = MonotonicTime.zero + 100_000
        var peer = PeerObservation(node: "n2")

        init() { comeBack(after: 0, asNewProcess: true) }

        mutating func pass(
            _ milliseconds: UInt64,
            isCutOff: Bool = false,
            _ change: (inout PeerObservation) -> Void = { _ in }
        ) {
            now = now + milliseconds
            change(&peer)
            if !peer.isSilent { peer.answeredAt = now }
            for (name, log) in logs { trackers[name]?.observe([peer], isCutOff: isCutOff, now: now, log: log) }
        }

        mutating func failOver(_ cause: (inout PeerObservation) -> Void) {
            pass(100, cause)
            pass(200) { ($0.held, $0.lacking) = ([], $0.held) }
            pass(1000)
        }

        mutating func comeBack(after milliseconds: UInt64, asNewProcess: Bool) {
            let process = peer.process + (asNewProcess ? 1 : 0)
            peer = PeerObservation(node: "n2")
            pass(milliseconds) { ($0.process, $0.held) = (process, Set(1...256)) }
        }

        func note(_ event: NodeEvent) { logs[event.node]?.note(event, from: now, to: now) }

        func lines(withDetails: Bool = false) -> [String] {
            let statuses = logs.sorted { $0.key < $1.key }.map { name, log in
                GetStatusResponse(
                    node: name,
                    events: log.reports(now: now, withDetails: withDetails),
                    wallMilliseconds: now.milliseconds
                )
            }
            return ClusterEvent.history(of: statuses).map { "\($0.nodes.listed): \($0.text)" }
        }
    }

    @Test func aCrashIsOneLineAndSoIsACrashLoop() {
        var scene = Scene()
        let line = "n2: crashed or was killed; 256 shards failed over within 300 ms; restarted; was out for 5.0 s"
        for repetitions in ["", " (2 times in 70 s)", " (3 times in 2 min)"] {
            scene.failOver { ($0.isSilent, $0.hasExited) = (true, true) }
            scene.comeBack(after: 3700, asNewProcess: true)
            scene.pass(60_000)
            #expect(scene.lines() == [line + repetitions])
        }
        #expect(scene.logs["n1"]?.counts == [.failover: 3, .restart: 3])
    }

    /// The observers have just started themselves, so they have seen no silence.
    @Test func aRestartThatComesBeforeItsFailoverIsNoFailedLink() {
        var scene = Scene()
        scene.pass(100) { ($0.process, $0.held, $0.heldEarlier) = (2, [], $0.held) }
        scene.pass(200) { ($0.heldEarlier, $0.lacking) = ([], $0.heldEarlier) }
        scene.pass(1000)
        #expect(scene.lines().contains { $0.hasPrefix("n2: was restarted; 256 shards failed over") })
    }

    @Test func aNodeExplainsItsOwnSilence() {
        var scene = Scene()
        scene.failOver { $0.isSilent = true }
        let start = "n2: stopped responding; 256 shards failed over within 300 ms"
        #expect(scene.lines() == ["\(start); out for 1.3 s"])
        scene.note(NodeEvent(.stall, at: "n2", "stalled"))
        scene.comeBack(after: 700, asNewProcess: false)
        #expect(scene.lines() == ["\(start); stalled; was out for 2.0 s"])
    }

    @Test func aStallReplacesEventsThatBlameTheNetwork() {
        var scene = Scene()
        scene.note(NodeEvent(.network, at: "n3", topic: "n1", "late messages"))
        let start = scene.now
        scene.failOver { _ in }
        #expect(scene.lines().count == 2 && scene.lines()[0].contains("one of its links failed"))
        scene.logs["n1"]?.note(NodeEvent(.stall, at: "n1", "stalled"), from: start, to: scene.now)
        #expect(scene.lines()[0].hasPrefix("n2: was dropped while n1 stalled; 256 shards failed over"))
        #expect(scene.lines().dropFirst() == ["n1: stalled"])
    }

    @Test func onlySustainedRefusalsAreAProblem() {
        var window = RefusalWindow()
        let verdicts = [1000, 1001, 1002, 1003, 1004, 1004, 1004].map { total in
            window.record(total: total)
            return window.isSustained
        }
        #expect(verdicts == [false, false, false, false, true, true, false])
    }

    @Test func aShutdownIsNoFailoverEvenIfNoHeartbeatToldOfIt() {
        var scene = Scene()
        scene.failOver { ($0.isSilent, $0.hasExited, $0.hasResigned) = (true, true, true) }
        #expect(scene.logs["n1"]?.counts == [.shutdown: 1])
    }

    @Test func movesShortSilencesAndOnesOwnIsolationAreNoOutages() {
        var scene = Scene()
        scene.pass(100) { ($0.held, $0.lacking) = ([1], [300]) }
        scene.pass(700) { $0.isSilent = true }
        scene.pass(100) { $0.isSilent = false }
        for _ in 1...3 { scene.pass(3000, isCutOff: true) { ($0.isSilent, $0.isLost) = (true, true) } }
        scene.comeBack(after: 100, asNewProcess: false)
        #expect(scene.lines() == [])
    }

    @Test func aFloodOfOneKindIsBoundedAndHidesNoOther() {
        var scene = Scene()
        scene.failOver { $0.diskFails = true }
        for number in 1...1000 { scene.note(NodeEvent(.change, at: "n1", topic: "\(number)", "a change")) }
        let lines = scene.lines()
        #expect(lines.count == EventLog.entriesPerKind + 1 && lines[0].hasPrefix("n2: its disk failed"))
    }

    @Test func theChangesOfOneNameDisplaceOnlyItsOwn() {
        let scene = Scene()
        scene.note(NodeEvent(.init(.change, name: "shop", host: "", "ran FLUSHALL"), at: "n1"))
        for host in 1...100 {
            scene.note(NodeEvent(.init(.change, name: "cache", host: "\(host)", "ran FLUSHDB"), at: "n1"))
        }
        let lines = scene.lines(withDetails: true)
        #expect(lines.count == EventLog.entriesPerKind)
        #expect(lines.contains("n1: shop ran FLUSHALL") && lines.contains("n1: cache at 100 ran FLUSHDB"))
    }

    @Test func onlyTheDetailsNameTokensAndClients() {
        var scene = Scene()
        scene.note(NodeEvent(.init(.change, name: "(tokens file)", host: "", "added shop"), at: "n1"))
        scene.pass(1000)
        scene.note(NodeEvent(.init(.change, name: "shop", host: "10.0.0.9", "ran FLUSHALL"), at: "n3"))
        #expect(scene.lines() == ["n3: somebody ran FLUSHALL", "n1: the tokens file has changed"])
        #expect(
            scene.lines(withDetails: true) == ["n3: shop at 10.0.0.9 ran FLUSHALL", "n1: (tokens file) added shop"]
        )
    }
}
