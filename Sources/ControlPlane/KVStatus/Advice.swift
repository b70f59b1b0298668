import KVMetadata
import KVShardMap

/// Makes the remedies of a cluster's problems agree with each other.
///
/// Each remedy is written for one problem in isolation. It may advise stopping, replacing or abandoning a node, while
/// another problem says to keep that node, or to change nothing. The more cautious advice then wins.
struct Advice {
    private let problems: [Problem]
    private let ended: Set<String>
    /// Whether no node should be stopped or replaced, because the registry cannot record a change, or the status may
    /// have been collected on the minority side of a partition.
    private let forbidsChanges: Bool
    /// The nodes that may have the only copy of some records.
    private let indispensable: Set<String>

    /// - Parameter ended: the nodes whose processes are known to have exited.
    init(for problems: [Problem], ended: Set<String>) {
        self.problems = problems
        self.ended = ended
        forbidsChanges = problems.contains { [.minority, .registryFails].contains($0.kind) }
        let lastCopies: [Problem.Kind] = [.shardsOutOfReach, .shardsAwaitAbsent, .disksMissing, .oneCopyLeft]
        indispensable = Set(problems.filter { lastCopies.contains($0.kind) }.flatMap(\.nodes))
    }

    /// The problems in their original order, with remedies that do not contradict each other.
    var reconciled: [Problem] {
        problems.map { problem in
            var problem = problem
            problem.remedy = replacedRemedy(of: problem) ?? problem.remedy
            return problem
        }
    }

    /// Returns a more cautious remedy, or nil if the problem's own remedy is safe.
    private func replacedRemedy(of problem: Problem) -> String? {
        let keepsNodes = forbidsChanges || !indispensable.isDisjoint(with: problem.nodes)
        switch problem.kind {
        case .nodeDown where keepsNodes:
            return ended.isSuperset(of: problem.nodes) ? "start it" : "check the node's host and network"
        case .nodeSlow where keepsNodes && !problem.isAboutBusyNode:
            return "check the node's CPU limit, load, disk and network"
        case .diskFails where keepsNodes:
            return "free up space or repair the disk, but keep the node running"
        case .plannerWaits where keepsNodes:
            return ""
        case .shardsAwaitAbsent where forbidsChanges, .tooFewMembers where forbidsChanges:
            return "bring \(problem.nodes.isEmpty ? "the missing nodes" : problem.nodes.listed) back"
        case .disksMissing where forbidsChanges, .replicasDiffer where forbidsChanges || !indispensable.isEmpty:
            return "fixing this needs a restart, so solve the other problems first"
        case .shardsWait:
            // The first node is waiting for the rest. If they have all exited, advise starting them instead of checking
            // the network.
            let awaited = problem.nodes.dropFirst()
            if !awaited.isEmpty, ended.isSuperset(of: awaited) { return "start \(awaited.listed)" }
            let busy = problems.filter(\.isAboutBusyNode).flatMap(\.nodes).filter { problem.nodes.contains($0) }
            return busy.isEmpty || problems.map(\.kind).contains(.linkDown) ? nil : "check the load of \(busy.listed)"
        default:
            return nil
        }
    }
}
