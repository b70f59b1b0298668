internal import Foundation
internal import Synchronization
internal import TestCluster

/// What `shardkv status` printed about the cluster.
struct StatusText {
    /// The problems, the worst first, or `ready`.
    let lines: [String]

    init(_ output: String) {
        lines = output.split(separator: "\n").prefix { !$0.hasPrefix("NODE") }.map(String.init)
    }

    func says(_ text: String) -> Bool { lines.contains { $0.contains(text) } }

    /// The commands that it advises and that change the cluster, without the program's name.
    var commands: [[String]] {
        let command = /shardkv ((?:recover|node (?:replace|remove))(?: (?:--[a-z-]+|n?\d+|NEW|HOST:PORT))+)/
        return lines.flatMap { $0.matches(of: command) }.map { $0.1.split(separator: " ").map(String.init) }
    }

    /// What is wrong with this text while a fault hits one node or link.
    /// - Parameter isRepaired: the planner has replaced the faulty node, so the cluster may be ready.
    func complaints(about fault: Fault, isRepaired: Bool) -> [String] {
        let (firstLine, suspects) = (lines.first ?? "", fault.suspects ?? [])
        let named = Set(firstLine.matches(of: /\bn\d+\b/).map { String($0.0) })
        var complaints: [String] = []
        if fault.kind.showsInStatus, !named.isSuperset(of: suspects),
            !((fault.kind.isIntermittent || isRepaired) && firstLine.hasPrefix("ready"))
        {
            complaints.append("the first line of status does not name \(suspects): \(firstLine)")
        }
        for line in lines {
            let advice = line.replacing("do not stop", with: "keep")
            let accused = advice.matches(of: /\b(?:replace|remove|without|restart|start|stop) (n\d+)/).map { $0.1 }
            if accused.contains(where: { !suspects.contains(String($0)) }) {
                complaints.append("status advises against a healthy node: \(line)")
            }
        }
        return complaints
    }
}

/// A person who does whatever `status` advises, and confirms every question.
final class Operator: Sendable {
    static let rebuildAdvice = "run shardkv registry rebuild"
    /// Within this time `status` must show a lasting fault. It needs longest for new connections that fail: about 7 s.
    private static let noticeTime = Duration.seconds(30)
    /// Each node checks the registry every 3 s, and a call to it may take 5 s.
    private static let registryCheckTime = Duration.seconds(8)
    private static let repairTime = Duration.seconds(180)

    private let cluster: ChaosCluster
    /// The command that changes the map. It waits until the shards have moved, so the operator leaves it running.
    private let mapChange = Mutex<RunningProcess?>(nil)

    init(_ cluster: ChaosCluster) { self.cluster = cluster }

    func look() async throws -> StatusText {
        let text = StatusText(try await cluster.run(["status"]).text)
        cluster.recorder.note("status: \(text.lines.joined(separator: " / "))")
        return text
    }

    /// Reports what is wrong with the text of `status` while a fault hits one node or link.
    func checkDiagnosis(of fault: Fault) async throws {
        let status = try await look()
        let isRepaired = cluster.scenario.shape.replacesNodes && cluster.views.isWhole
        for complaint in status.complaints(about: fault, isRepaired: isRepaired) {
            cluster.recorder.report(.diagnosis, complaint)
        }
        for promise in [Promise.diagnosis, .membership] { cluster.recorder.count(checked: promise) }
    }

    /// Waits until `status` has this text, and reports it if that does not happen.
    func expect(_ text: String) async throws {
        let deadline = ContinuousClock.now + Self.noticeTime
        cluster.recorder.count(checked: .diagnosis)
        while true {
            let isLast = ContinuousClock.now > deadline
            if try await look().says(text) { return }
            if isLast { return cluster.recorder.report(.diagnosis, "status does not say \"\(text)\"") }
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// Runs `registry rebuild` whenever `status` advises it, until it succeeds, or the nodes find the registry sound.
    /// Other faults may prevent that for a while.
    func repairRegistry() async throws {
        let start = ContinuousClock.now
        while ContinuousClock.now < start + Self.repairTime {
            let hasNoticed = ContinuousClock.now > start + Self.registryCheckTime
            if try await look().says(Self.rebuildAdvice) {
                if try await run(["registry", "rebuild", "--yes"]).exitCode == 0 { return }
            } else if hasNoticed, try await cluster.status(waitingFor: 1).exitCode == 0 {
                return
            }
            try await Task.sleep(for: .milliseconds(500))
        }
        throw ChaosError("the registry cannot be rebuilt: \(try await look().lines)")
    }

    /// - Parameter mayChangeMap: it may also remove a node, or replace it with the spare; it does that once.
    func followAdvice(mayChangeMap: Bool) async throws {
        for words in try await look().commands {
            if words[0] == "recover" {
                await (try start(words + ["--yes"] + cluster.base.registryOptions)).wait()
            } else if mayChangeMap, mapChange.withLock({ $0 == nil }) {
                try await changeMap(words)
            }
        }
    }

    /// Takes the spare out of a planned cluster, if a storm has added it.
    func removeSpare() async throws {
        guard cluster.runningNodes.contains(ChaosCluster.spare) else { return }
        let removal = try await cluster.run(["node", "remove", ChaosCluster.spare])
        if removal.exitCode != 0 { throw ChaosError("the spare cannot be removed: \(removal.text)") }
        try await cluster.stopSpare()
        try await cluster.waitUntilReady("without the spare")
    }

    private func changeMap(_ words: [String]) async throws {
        let (spare, isPlanned) = (ChaosCluster.spare, cluster.scenario.shape.series == nil)
        let values = ["NEW": spare, "HOST:PORT": cluster.base.address(spare)]
        let command = try start(words.map { values[$0] ?? $0 } + (isPlanned ? cluster.base.registryOptions : []))
        mapChange.withLock { $0 = command }
        if isPlanned {
            try await cluster.run(["node", "add", spare])
            return try cluster.startSpare()
        }
        while words.contains("NEW"), command.isRunning {
            let map = try String(contentsOfFile: cluster.base.mapPath, encoding: .utf8)
            if map.contains("\"\(spare)\"") { return try cluster.startSpare() }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func run(_ words: [String]) async throws -> Finished { try await start(words).finish(within: 120) }

    private func start(_ words: [String]) throws -> RunningProcess {
        cluster.recorder.note("the operator runs: shardkv \(words.joined(separator: " ").prefix(200))")
        cluster.recorder.count("operator's commands")
        return try cluster.base.command(words, isLogged: true)
    }
}
