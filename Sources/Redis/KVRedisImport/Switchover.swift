import KVCore
import KVOperations

/// Follows the source until the operator has stopped its writers, and decides whether they may start at the cluster.
struct Switchover {
    /// How long the source must have had no write before the switch.
    private static let quietTime = Duration.milliseconds(500)
    private static let pause = Duration.milliseconds(50)
    /// How often the import asks whether its servers are still the primaries.
    private static let confirmationInterval = Duration.seconds(2)
    /// The least time between two passes of a comparison while the writers run.
    private static let comparisonInterval = Duration.seconds(1)
    private static let emptySource =
        "the source is empty, or none of its keys is selected: check that it is the right source and has not lost its "
        + "data, and check --database and --prefix"

    let keys: ChosenKeys
    let targets: Targets
    let mirror: Mirror
    let assessment: Assessment
    let monitor: ImportMonitor

    /// Imports dumps, which have no writers.
    func copyOnce() async throws {
        try await mirror.copy(Changes())
        if let blockage { throw CommandFailure(blockage) }
        let comparison = Comparison(of: keys, with: targets, monitor)
        // The second pass finds what other clients have changed in the cluster during the first.
        for _ in 1...2 {
            try await comparison.run(expecting: mirror.ledger)
            try comparison.judge { _ in false }
        }
        let count = mirror.keyCount
        if count == 0 { throw CommandFailure(Self.emptySource) }
        try await finish(
            "the \(count) keys of \(keys.source.names.joined(separator: ", ")) were compared, and are equal; point "
                + "your applications at the cluster if these dumps contain all of the source's data, including its "
                + "last writes"
        )
    }

    /// - Parameter readLimits: returns the cluster's present limits, which the operator may have raised.
    func follow(_ source: RunningSource, comparesFirst: Bool, readLimits: () async throws -> Limits?) async throws {
        var comparison = Comparison?.none
        try await source.persist(monitor) {
            try await targets.addSourceNames(source.names)
            try source.checkMovedSlots(against: mirror.ledger, keys)
            try await catchUp(with: source)
            if comparesFirst, comparison == nil { comparison = try await compare(with: source, since: nil) }
            var isAnnounced = false
            while true {
                try await followUntilRequest(source, updating: comparison, isAnnounced: &isAnnounced)
                if !mirror.obstacles.isEmpty {
                    assessment.limits = try await readLimits() ?? assessment.limits
                    try await mirror.retryObstacles()
                }
                guard let refusal = try await trySwitch(from: source, after: comparison) else { return }
                monitor.refuseSwitch(refusal)
            }
        }
    }

    /// - Parameter comparison: is kept up to date, so that few keys are left to compare while the writers pause.
    private func followUntilRequest(_ source: RunningSource, updating comparison: Comparison?, isAnnounced: inout Bool)
        async throws
    {
        var previousLag = Duration?.none
        var confirmedAt = ContinuousClock.now
        var nextPass = ContinuousClock.now
        while true {
            if let comparison, nextPass <= .now, !monitor.isSwitchRequested {
                try await catchUp(with: source)
                let start = ContinuousClock.now
                try await comparison.run(expecting: mirror.ledger)
                nextPass = .now + max(Self.comparisonInterval, start.duration(to: .now))
            }
            let began = ContinuousClock.now
            try await catchUp(with: source)
            let lag = began.duration(to: .now)
            let lagText = "the lag is \((lag / .seconds(1)).fixed(decimals: 1)) s"
            monitor.begin(blockage ?? "following the source: \(lagText)")
            if !mirror.obstacles.isEmpty {
                isAnnounced = false
            } else if !isAnnounced, lag < .seconds(1) || previousLag.map({ lag >= $0 }) == true {
                monitor.report(.ready, "ready to switch: \(lagText)")
                isAnnounced = true
            }
            previousLag = lag
            if monitor.isSwitchRequested { return }
            if confirmedAt.duration(to: .now) > Self.confirmationInterval {
                try source.confirmPrimaries()
                try assessment.checkUse()
                try await targets.addSourceNames(source.names)
                confirmedAt = .now
            }
            try await Task.sleep(for: Self.pause)
        }
    }

    private var blockage: String? {
        mirror.obstacles.first.map {
            "\(mirror.obstacles.count) keys block the cutover, such as \($0.key): \($0.value)"
        }
    }

    /// - Parameter earlier: the comparison of all keys, if it was made while the writers were running.
    /// - Returns: why the writers must not switch, or nil if they may.
    private func trySwitch(from source: RunningSource, after earlier: Comparison?) async throws -> String? {
        // All writes before the request are counted after the first round. The second takes the reports of the expired
        // keys that the first has made the source remove.
        for _ in 1...2 { try await catchUp(with: source) }
        let writeCount = mirror.writeCount
        func refusal() async throws -> String? {
            try assessment.checkUse()
            try source.confirmPrimaries()
            try await catchUp(with: source)
            if let blockage { return blockage }
            guard mirror.writeCount == writeCount else {
                return "the source is still receiving writes: stop all writers"
            }
            return mirror.checkCounts()
        }
        try await Task.sleep(for: Self.quietTime)
        if let refusal = try await refusal() { return refusal }
        var earlier = earlier
        if earlier == nil {
            monitor.report(.copied, "the cluster has all writes; keep the writers stopped during the comparison")
            earlier = try await compare(with: source, since: nil)
        }
        // Another client may have changed or flushed the cluster's keys since they were compared.
        let comparison = try await compare(with: source, since: earlier)
        if let refusal = try await refusal() { return refusal }
        // The change that excused this difference may have been to a key of the same name in another database.
        if let (key, difference) = comparison.differences.first {
            return "\(key) differs (\(difference)): stop all writers and request the cutover again, or see "
                + "\(RedisImport.restartGuide)"
        }
        let keyCount = mirror.keyCount
        if keyCount == 0 { return Self.emptySource }
        try await finish("\(keyCount) keys were compared, and are equal; point your applications at the cluster")
        return nil
    }

    private func finish(_ message: String) async throws {
        try await mirror.setWithheldDeadlines()
        try await targets.markSwitched()
        let warnings = assessment.findings.count
        monitor.report(.switched, "switched: \(message)" + (warnings == 0 ? "" : " (see the \(warnings) warnings)"))
    }

    /// Returns when the cluster has every write that the source had acknowledged before the call.
    private func catchUp(with source: RunningSource) async throws { try await mirror.copy(source.takeChanges()) }

    /// Throws if a key differs, unless it has changed at the source since it was copied.
    /// - Parameter earlier: the comparison to bring up to date, or nil to compare all keys.
    private func compare(with source: RunningSource, since earlier: Comparison?) async throws -> Comparison {
        while true {
            let comparison = earlier ?? Comparison(of: keys, with: targets, monitor)
            monitor.begin("verifying the cluster's keys")
            try await mirror.setWithheldDeadlines()
            try await comparison.run(expecting: mirror.ledger)
            try source.verify()
            guard source.changes.affectAll else {
                try comparison.judge {
                    source.changes.names.contains(Name(bytes: $0.name)) || mirror.obstacles[$0] != nil
                }
                return comparison
            }
            try await catchUp(with: source)
        }
    }
}
