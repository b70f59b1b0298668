package import KVBackup
import KVCore
package import KVOperations

/// Imports a running Redis or Valkey, or dump files.
package struct RedisImport: Sendable {
    package enum Source: Sendable {
        /// One server, any node of a Cluster, or a sentinel. A sentinel of several groups needs the name of one.
        case server(SourceAddress, sentinelMaster: String?)
        /// The program loads the files. If it is nil, it is the first one on the PATH.
        case dumps(paths: [String], serverProgram: String?)
    }

    /// Which keys are imported, and where to.
    package struct Choice: Sendable {
        let databases: [Int: Int]
        let prefixes: [[UInt8]]

        /// - Parameters:
        ///   - databases: the cluster's database for each chosen one of the source. If it is empty, all are imported.
        ///   - prefixes: a key must begin with one of them, unless there are none.
        package init(databases: [Int: Int], prefixes: [[UInt8]]) {
            self.databases = databases
            self.prefixes = prefixes
        }

        func includes(database: Int) -> Bool { databases.isEmpty || databases[database] != nil }
        func includes(name: [UInt8]) -> Bool { prefixes.isEmpty || prefixes.contains { name.starts(with: $0) } }
        func target(of database: Int) -> Int { databases[database] ?? database }
    }

    /// Explains how to start over without deleting keys that exist nowhere else.
    static let restartGuide = "docs/guides/migrate-from-redis.md#restart-an-import"
    /// The advice for a source that could evict keys. It omits `noeviction`, with which a full source refuses writes.
    static let memoryAdvice =
        "raise the source's maxmemory by that much, plus what its writers will add; if the source is a cache that is "
        + "always full, import a dump instead (docs/guides/migrate-from-redis.md#free-memory-at-the-source)"

    private let source: Source
    private let choice: Choice
    private let comparesFirst: Bool

    /// - Parameter comparesFirst: whether to compare while the writers still run, instead of in their pause.
    package init(_ source: Source, choice: Choice, comparesFirst: Bool) {
        self.source = source
        self.choice = choice
        self.comparesFirst = comparesFirst
    }

    /// Reports what stands in the way of a move to a cluster with the default limits, and the memory that it needs.
    /// - Returns: whether it has found nothing.
    package func dryRun(_ monitor: ImportMonitor) async throws(CommandFailure) -> Bool {
        do {
            let keys = try await open(monitor)
            let assessment = Assessment(of: keys, limits: Limits(), monitor)
            do {
                // This only tries whether the source allows it, so the prefix is one that no key is likely to have.
                try (keys.source as? RunningSource)?.followChanges(prefixes: [Array("\0dry run".utf8)])
            } catch { assessment.warn(CommandFailure(wrapping: error).message) }
            try assessment.checkUse()
            var count = 0
            var bytes = 0
            let refusal = try await assessment.checkKeys(isSharded: { _ in false }) { key, value in
                count += 1
                bytes += ClusterCapacity.bytesOfRecord(key: key.record.count, value: value.usualStoredBytes)
            }
            if count == 0, refusal == nil { assessment.warn("the source is empty, or none of its keys is selected") }
            // Records get three quarters of a small budget, and should fill at most four fifths of that.
            let budget = max(256, (bytes * 5 / 3) >> 20 + 1)
            monitor.report(
                .memory,
                "\(count) keys need about \(bytes >> 20 + 1) MiB of memory: give each of three nodes --max-memory "
                    + "\(budget)MiB or more"
            )
            let warnings = assessment.findings.count
            let verdict = warnings == 0 ? "no compatibility problems were found" : "see the \(warnings) warnings"
            monitor.report(.checked, "checked: \(refusal ?? "the cluster can store all keys; \(verdict)")")
            return refusal == nil && warnings == 0
        } catch { throw CommandFailure(wrapping: error) }
    }

    /// Returns after the switch. Throws if a target database has keys, even those of an earlier import.
    package func run(into session: ClusterSession, _ transfer: Transfer, _ monitor: ImportMonitor)
        async throws(CommandFailure)
    {
        var written = Targets?.none
        do {
            let capacity = try await ClusterCapacity(session, transfer)
            let keys = try await open(monitor)
            let running = keys.source as? RunningSource
            let targets = await Targets(session, transfer, sourceNames: keys.source.names, choice: choice)
            written = targets
            try await targets.checkEarlierImports()
            let assessment = Assessment(of: keys, limits: capacity.limits ?? Limits(), monitor)
            if let running {
                try running.followChanges(prefixes: choice.prefixes)
                try await running.persist(monitor) { try await check(assessment, for: targets, capacity) }
            } else {
                try await check(assessment, for: targets, capacity)
            }
            let mirror = Mirror(from: keys, to: targets, assessment: assessment, monitor: monitor)
            let move = Switchover(
                keys: keys,
                targets: targets,
                mirror: mirror,
                assessment: assessment,
                monitor: monitor
            )
            guard let running else { return try await move.copyOnce() }
            try await move.follow(running, comparesFirst: comparesFirst) {
                try await ClusterCapacity(session, transfer).limits
            }
        } catch {
            let failure = CommandFailure(wrapping: error)
            guard written?.claimed.isEmpty == false else { throw CommandFailure("nothing was changed: \(failure)") }
            throw CommandFailure(
                "\(failure); the import is unfinished: keep your applications on the source, and see "
                    + "\(Self.restartGuide)"
            )
        }
    }

    private func open(_ monitor: ImportMonitor) async throws -> ChosenKeys {
        switch source {
        case .server(let address, let master):
            ChosenKeys(source: try await RunningSource.open(address, sentinelMaster: master), choice: choice)
        case .dumps(let paths, let program):
            ChosenKeys(source: try await Dumps(paths, program: program, monitor), choice: choice)
        }
    }

    /// Reads all keys, and throws if the cluster cannot take them. It writes nothing.
    private func check(_ assessment: Assessment, for targets: Targets, _ capacity: ClusterCapacity) async throws {
        var capacity = capacity
        try assessment.checkUse()
        let refusal = try await assessment.checkKeys(
            isSharded: { try await targets.inspect($0)?.database.isSharded == true },
            { key, value in capacity.add(key: key.record, valueBytes: value.leastStoredBytes) }
        )
        if let problem = refusal ?? capacity.shortage { throw CommandFailure(problem) }
    }
}
