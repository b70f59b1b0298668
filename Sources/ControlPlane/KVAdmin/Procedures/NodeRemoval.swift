import KVCore
package import KVMetadata
import KVWire

/// Has the planner move all shards away from some nodes. In a cluster that follows a map file, `MapChange` does that.
package struct NodeRemoval {
    private let request: ChangePolicyRequest
    private let wait: Duration
    private let admin: Admin

    /// How long an obstacle must last before it is reported. Shorter ones, such as a node's restart, are transient.
    private static let obstacleTime = Duration.seconds(5)

    /// - Parameters:
    ///   - request: names the nodes to remove, and any that must have joined before.
    ///   - wait: how long to wait without progress. With 0, `run` returns once the removal is in force.
    package init(_ request: ChangePolicyRequest, wait: Duration, _ admin: Admin) {
        self.request = request
        self.wait = wait
        self.admin = admin
    }

    private var names: [String] { request.remove }

    /// Removes the nodes, and waits until they can be stopped. It changes nothing if others cannot take the shards.
    package func run() async throws(AdminFailure) {
        try await addSuccessors()
        try await remove()
    }

    /// The second step of `run`: removes the nodes, and waits until they can be stopped.
    package func remove() async throws(AdminFailure) {
        let (plan, removal) = try await look()
        guard plan.isPlanned else {
            throw AdminFailure(
                "the cluster follows a map file: run shardkv node remove \(names.quotedForShell)"
            )
        }
        guard removal.refusal.isEmpty else { throw AdminFailure(removal.refusal) }
        guard removal.obstacles.isEmpty else {
            throw AdminFailure("nothing was changed, because \(removal.obstacles.joined(separator: "; "))")
        }
        try await admin.call(ChangePolicyRequest(remove: names))
        if wait > .zero { try await waitUntilGone() }
    }

    /// The first step of `run`: lets the nodes that take over have shards, and waits until the shard map has them.
    package func addSuccessors() async throws(AdminFailure) {
        if let fault = request.fault { throw AdminFailure(fault) }
        if request.add.isEmpty { return }
        var addition = request
        addition.remove = []
        try await admin.call(addition)
        let deadline = admin.clock.now + wait
        let new = request.add
        var hasTold = false
        while try await !Set(admin.plan(without: names).nodes).isSuperset(of: new) {
            guard admin.clock.now < deadline else {
                throw AdminFailure("nothing was removed, because the shard map lacks \(new.listed): start it first")
            }
            if !hasTold { admin.note("waiting for \(new.listed) to start") }
            hasTold = true
            try? await admin.clock.sleep(for: .milliseconds(500))
        }
    }

    /// Fetches the plan for the removal. It retries for up to `obstacleTime` while the removal is blocked, a shard
    /// has no in-sync replica, or the request fails transiently.
    private func look() async throws(AdminFailure) -> (GetPlanResponse, RemovalReport) {
        let deadline = admin.clock.now + Self.obstacleTime
        while true {
            let isLast = admin.clock.now >= deadline || Task.isCancelled
            do throws(AdminFailure) {
                let plan = try await admin.plan(without: names)
                guard let removal = plan.removal else {
                    throw AdminFailure("the node's plan does not include the removal")
                }
                let isClear = removal.obstacles.isEmpty && removal.lastCopies.isEmpty
                if isClear || isLast || !removal.refusal.isEmpty { return (plan, removal) }
            } catch { if isLast || !error.isTransient { throw error } }
            try? await admin.clock.sleep(for: .seconds(1))
        }
    }

    private func waitUntilGone() async throws(AdminFailure) {
        var timeout = ProgressTimeout(wait)
        var stall = ProgressTimeout(Self.obstacleTime)
        var told = [String]()
        while case (let plan, let removal) = try await look(), plan.awaitedNodes == 0 {
            guard removal.isInForce else { throw AdminFailure("another command has cancelled the removal") }
            let silent = names.filter { plan.silent.contains($0) || !plan.nodes.contains($0) }
            guard removal.lastCopies.isEmpty || silent.isEmpty else {
                throw AdminFailure(
                    "the removal is in effect, but \(silent.listed) may have the last copy of "
                        + "\(removal.lastCopies.listedShards): start \(silent.listed), or if that copy is permanently "
                        + "lost, run shardkv recover --without \(silent[0].quotedForShell)"
                )
            }
            guard removal.obstacles.isEmpty else {
                throw AdminFailure("the removal is in effect, but \(removal.obstacles.joined(separator: "; "))")
            }
            let left = removal.replicasLeft
            // A planner with outdated views may take a node out of the map while that node is still a member.
            if left == 0, removal.lastCopies.isEmpty, !names.contains(where: plan.nodes.contains) { return }
            let progress = CopyProgress(epoch: plan.mapEpoch, served: plan.servingReplicas, bytes: plan.copiedBytes)
            let isOver = timeout.isOver(progress: progress, now: admin.clock.now)
            // Show the planner's notes only if progress stalls. Until then they describe transient states.
            let notes = stall.isOver(progress: progress, now: admin.clock.now) || isOver ? plan.notes : []
            let lines = ["\(left) replica\(left == 1 ? " is" : "s are") left on \(names.listed)"] + notes
            if isOver {
                throw AdminFailure(
                    "no progress within the --wait timeout; the removal continues: \(lines.joined(separator: "; "))"
                )
            }
            for line in lines where !told.contains(line) { admin.note(line) }
            told = lines
            try? await admin.clock.sleep(for: .seconds(1))
        }
    }
}
