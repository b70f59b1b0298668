import KVBackup
import KVOperations

/// Follows the source until the operator has stopped its writers, and decides whether they may start at the cluster.
struct Switchover {
    /// How long the source must have had no write before the switch.
    private static let quietTime = Duration.milliseconds(500)
    private static let pause = Duration.milliseconds(50)

    /// Nil for a dump file, which has no writers.
    let source: RunningSource?
    let copy: LocalCopy
    let targets: Targets
    let mirror: Mirror
    let monitor: ImportMonitor

    /// - Parameter readCapacity: returns the cluster's present limits, which the operator may have raised.
    func run(comparesFirst: Bool, readCapacity: () async throws -> ClusterCapacity) async throws {
        var lag = try await catchUp()
        guard source != nil else {
            if let obstacle = blockage { throw CommandFailure(obstacle) }
            return try await finish(compare())
        }
        let comparedCount = comparesFirst ? try await compare() : nil
        var isAnnounced = false
        while true {
            let previous = exchange(&lag, with: try await catchUp())
            let lagText = "the lag is \((lag / .seconds(1)).fixed(decimals: 1)) s"
            monitor.begin(blockage ?? "following the source: \(lagText)")
            if !mirror.obstacles.isEmpty {
                isAnnounced = false
            } else if !isAnnounced, lag < .seconds(1) || lag >= previous {
                monitor.report(.ready, "ready to switch: \(lagText)")
                isAnnounced = true
            }
            guard monitor.takeSwitchRequest() else {
                try await Task.sleep(for: Self.pause)
                continue
            }
            if !mirror.obstacles.isEmpty {
                mirror.capacity = try await readCapacity()
                mirror.retryObstacles()
            }
            guard let refusal = try await trySwitch(comparedCount: comparedCount) else { return }
            monitor.report(.switchRefused, "not switched: \(refusal); the import goes on following the source")
        }
    }

    private var blockage: String? {
        mirror.obstacles.first.map {
            "\(mirror.obstacles.count) keys block the switch, such as \($0.key): \($0.value)"
        }
    }

    /// - Parameter comparedCount: the number of keys, if they have been compared already.
    /// - Returns: why the writers must not switch, or nil if they may.
    private func trySwitch(comparedCount: Int?) async throws -> String? {
        // All writes before the request are counted after this.
        try await catchUp()
        let writeCount = mirror.writeCount
        func refusal() async throws -> String? {
            try await catchUp()
            return blockage
                ?? (mirror.writeCount == writeCount ? nil : "the source still gets writes: stop all writers")
        }
        try await Task.sleep(for: Self.quietTime)
        if let refusal = try await refusal() { return refusal }
        var keyCount = comparedCount ?? 0
        if comparedCount == nil {
            monitor.report(.copied, "the cluster has all writes; keep the writers stopped during the comparison")
            keyCount = try await compare()
            if let refusal = try await refusal() { return refusal }
        }
        try await finish(keyCount)
        return nil
    }

    private func finish(_ keyCount: Int) async throws {
        try await mirror.setWithheldDeadlines()
        try await targets.markSwitched()
        monitor.report(
            .switched,
            "switched: \(keyCount) keys were compared, and are equal; start the writers at the cluster"
        )
    }

    /// Returns when the cluster has every write that the source had executed before the call. It waits for a source
    /// that is unreachable, because nothing else can tell whether the replica lacks a write.
    /// - Returns: how long that took, which is the lag.
    @discardableResult
    private func catchUp() async throws -> Duration {
        let began = ContinuousClock.now
        var goal = StreamPosition?.none
        while true {
            var problem = String?.none
            do { goal = try goal ?? source?.position() } catch { problem = "\(error)" }
            let state = try mirror.noteChanges()
            if source == nil || state.position != nil { try await mirror.copyStaleKeys(of: state) }
            if source == nil { return began.duration(to: .now) }
            if let goal, state.position?.includes(goal) == true { return began.duration(to: .now) }
            if state.position == nil {
                try copy.server.checkHealth()
                problem = problem ?? copy.server.activity
            }
            // The source may have restarted, and then the replica never reaches that position.
            if state.position?.stream != goal?.stream { goal = nil }
            let lag = began.duration(to: .now)
            if lag > .seconds(1) {
                monitor.begin(
                    "the lag is \((lag / .seconds(1)).fixed(decimals: 1)) s: \(problem ?? "the replica is behind")"
                )
            }
            try await Task.sleep(for: problem == nil ? .milliseconds(5) : Self.pause * 4)
        }
    }

    /// Throws if a key differs, unless it has changed at the source since it was copied.
    /// - Returns: the number of keys.
    private func compare() async throws -> Int {
        while true {
            try await mirror.setWithheldDeadlines()
            let counts = try copy.state().keyCounts
            monitor.begin("comparing", keyCount: targets.claimed.reduce(0) { $0 + counts[$1, default: 0] })
            var comparison = Comparison()
            for database in targets.claimed {
                guard let target = try await targets.claim(database) else { continue }
                try await comparison.compare(database, of: copy, with: target, monitor)
            }
            let state = try mirror.noteChanges()
            if mirror.isAllStale || source != nil && state.position == nil {
                try await catchUp()
                continue
            }
            let differences = comparison.differences.filter {
                !mirror.stale.contains($0.key) && mirror.obstacles[$0.key] == nil
            }
            for (key, difference) in differences { monitor.report(.differs, "\(key): \(difference)") }
            if differences.isEmpty { return comparison.keyCount }
            throw CommandFailure(
                "\(differences.count) keys differ, so check that nothing else writes to the cluster's databases"
            )
        }
    }
}
