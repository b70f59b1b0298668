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
    private let cluster: ChaosCluster
    /// The command that changes the map. It waits until the shards have moved, so the operator leaves it running.
    private let mapChange = Mutex<RunningProcess?>(nil)

    init(_ cluster: ChaosCluster) { self.cluster = cluster }

    func look() async throws -> StatusText {
        let text = StatusText(try await cluster.run(["status"]).text)
        cluster.recorder.note("status: \(text.lines.joined(separator: " / "))")
        return text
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

    private func start(_ words: [String]) throws -> RunningProcess {
        cluster.recorder.note("the operator runs: shardkv \(words.joined(separator: " "))")
        cluster.recorder.count("operator's commands")
        return try cluster.base.command(words, isLogged: true)
    }
}
