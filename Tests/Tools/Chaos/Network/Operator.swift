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

    var firstLine: String { lines.first ?? "" }

    /// The commands that it advises and that change the cluster, without the program's name.
    var commands: [[String]] {
        let command =
            /shardkv ((?:recover|shardmap (?:replace|remove)|node remove)(?: (?:--[a-z]+|n?\d+|NEW|HOST:PORT))+)/
        return lines.flatMap { $0.matches(of: command) }.map { $0.1.split(separator: " ").map(String.init) }
    }

    /// What is wrong with this text during a fault between nodes.
    /// - Parameter isRepaired: the planner has replaced the faulty node, so the cluster may be ready.
    func complaints(about fault: NetworkFault, isRepaired: Bool) -> [String] {
        let named = Set(firstLine.matches(of: /\bn\d+\b/).map { String($0.0) })
        var complaints: [String] = []
        if !named.isSuperset(of: fault.suspects),
            !((fault.isIntermittent || isRepaired) && firstLine.hasPrefix("ready"))
        {
            complaints.append("the first line of status does not name \(fault.suspects): \(firstLine)")
        }
        for line in lines {
            let advice = line.replacing("do not stop", with: "keep")
            let accused = advice.matches(of: /\b(?:replace|remove|without|restart|start|stop) (n\d+)/).map { $0.1 }
            if accused.contains(where: { !fault.suspects.contains(String($0)) }) {
                complaints.append("status advises against a healthy node: \(line)")
            }
        }
        return complaints
    }
}

/// The checker "The operator": a person who does whatever `status` advises, and confirms every question.
final class Operator: Sendable {
    private let cluster: HostedCluster
    private let recorder: Recorder
    private let hasChangedMap = Atomic(false)
    /// Commands that change the map wait until the shards have moved, so the operator leaves them running.
    private let running = Mutex<[RunningProcess]>([])

    init(_ cluster: HostedCluster, _ recorder: Recorder) {
        self.cluster = cluster
        self.recorder = recorder
    }

    func look() async throws -> StatusText {
        let status = try cluster.command(["status"])
        await status.wait()
        let text = StatusText(status.text)
        recorder.note("status: \(text.lines.joined(separator: " / "))")
        return text
    }

    /// - Parameter mayChangeMap: it may also remove a node, or replace it with the spare; it does that once.
    func followAdvice(mayChangeMap: Bool) async throws {
        for words in try await look().commands {
            if words[0] == "recover" {
                await (try start(words + ["--yes"] + cluster.registryOptions)).wait()
            } else if mayChangeMap, !hasChangedMap.exchange(true, ordering: .relaxed) {
                try await changeMap(words)
            }
        }
    }

    /// Ends the commands that still wait.
    func leave() { for command in running.withLock({ $0 }) { command.end() } }

    private func changeMap(_ words: [String]) async throws {
        let values = ["NEW": HostedCluster.spare, "HOST:PORT": cluster.address(of: HostedCluster.spare)]
        let command = try start(
            words.map { values[$0] ?? $0 } + (cluster.plan.isPlanned ? cluster.registryOptions : [])
        )
        running.withLock { $0.append(command) }
        if cluster.plan.isPlanned { return try cluster.switchOn(HostedCluster.spare) }
        guard words.contains("NEW") else { return }
        while command.isRunning {
            if try String(contentsOfFile: cluster.mapPath, encoding: .utf8).contains("\"\(HostedCluster.spare)\"") {
                return try cluster.switchOn(HostedCluster.spare)
            }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func start(_ words: [String]) throws -> RunningProcess {
        recorder.note("the operator runs: shardkv \(words.joined(separator: " "))")
        recorder.count(NetworkReport.commands)
        return try cluster.command(words)
    }
}
