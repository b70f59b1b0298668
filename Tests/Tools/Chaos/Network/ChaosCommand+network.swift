internal import ArgumentParser
internal import Foundation

extension NetworkFault.Kind: ExpressibleByArgument {}

/// The option `--network`.
extension ChaosCommand {
    var networkPlans: [NetworkPlan] {
        stride(from: 0, to: runs, by: NetworkPlan.runsPerCluster).enumerated().map { index, done in
            NetworkPlan(
                seed: seed &+ UInt64(index),
                runs: min(NetworkPlan.runsPerCluster, runs - done),
                kinds: fault.isEmpty ? NetworkFault.Kind.allCases : fault
            )
        }
    }

    func runNetwork(_ setup: Setup, in directory: URL) async throws {
        // The clients' machine is this process, which must not change the network of the real one.
        let devices = try String(contentsOfFile: "/proc/net/dev", encoding: .utf8).split(separator: "\n").dropFirst(2)
        guard geteuid() == 0, !devices.contains(where: { $0.split(separator: " ").dropFirst().first != "0" }) else {
            throw ChaosError("--network needs root and an unused network namespace: run scripts/chaos.sh --network")
        }
        defer { ControlGroup.removeAll() }
        try ControlGroup("clients").add(getpid())
        let began = Date()
        let reports = try await withThrowingTaskGroup(of: NetworkReport.self) { group in
            var reports: [NetworkReport] = []
            for (index, plan) in networkPlans.enumerated() {
                if index >= jobs, let report = try await group.next() { reports.append(report) }
                let folder = directory.appending(path: "\(plan.seed)")
                group.addTask { try await session(plan, setup, subnet: index % 256, in: folder) }
            }
            for try await report in group { reports.append(report) }
            return reports.sorted { $0.plan.seed < $1.plan.seed }
        }
        let (page, problemCount) = (NetworkPage(reports: reports), reports.flatMap(\.problems).count)
        tell("\(page.totals)\nviolations: \(problemCount)")
        if let result {
            let origin =
                "`\(networkCommand(seed: seed, runs: runs)) --jobs \(jobs)`, revision \(revision), "
                + "\(began.formatted(.iso8601.year().month().day())), \(Int(-began.timeIntervalSinceNow / 60)) minutes, "
                + "\(ProcessInfo.processInfo.activeProcessorCount) cores"
            try Data(page.text(origin: origin).utf8).write(to: URL(filePath: result), options: .atomic)
        }
        if problemCount > 0 { throw ExitCode(1) }
    }

    private func session(_ plan: NetworkPlan, _ setup: Setup, subnet: Int, in directory: URL) async throws
        -> NetworkReport
    {
        defer { try? FileManager.default.removeItem(at: directory) }
        let cluster = try await HostedCluster(plan, setup, subnet: subnet, directory: directory)
        let report = await NetworkSession(cluster, pauseMilliseconds: pause).run { tell($0.line) }
        guard !report.problems.isEmpty else { return report }
        try report.write(to: directory)
        let again = networkCommand(seed: plan.seed, runs: plan.faults.count)
        try await keep(directory, seed: plan.seed, problems: report.problems, again: again)
        return report
    }

    private func networkCommand(seed: UInt64, runs: Int) -> String {
        "scripts/chaos.sh --network --seed \(seed) --runs \(runs)" + fault.map { " --fault \($0.rawValue)" }.joined()
    }
}
