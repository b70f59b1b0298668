import Glibc
package import KVBackup
package import KVOperations

/// Imports a running Redis or Valkey, or a dump file.
package struct RedisImport: Sendable {
    package enum Source: Sendable {
        case server(SourceAddress)
        case file(path: String)

        /// The name by which a later run recognizes this one's keys.
        fileprivate var name: String {
            switch self {
            case .server(let address): return "\(address)"
            case .file(let path):
                let absolute = realpath(path, nil)
                defer { free(absolute) }
                return absolute.map { String(cString: $0) } ?? path
            }
        }
    }

    private let source: Source
    private let databases: [Int: Int]
    private let serverProgram: String?
    private let comparesFirst: Bool

    /// - Parameters:
    ///   - databases: the cluster's database for each chosen one of the source. If it is empty, all are imported.
    ///   - serverProgram: the program that reads the source, or nil for the first one on the PATH.
    ///   - comparesFirst: whether to compare while the writers still run, instead of in their pause.
    package init(_ source: Source, databases: [Int: Int], serverProgram: String?, comparesFirst: Bool) {
        self.source = source
        self.databases = databases
        self.serverProgram = serverProgram
        self.comparesFirst = comparesFirst
    }

    /// Returns after the switch. After a failure, it is safe to run it again.
    package func run(into session: ClusterSession, _ transfer: Transfer, _ monitor: ImportMonitor)
        async throws(CommandFailure)
    {
        var targets = Targets?.none
        var server = TemporaryServer?.none
        do {
            var running = RunningSource?.none
            if case .server(let address) = source { running = try RunningSource(address) }
            if running?.hasFunctions == true {
                monitor.report(
                    .warning,
                    "the source has functions, which are not imported: the Redis port has no FCALL"
                )
            }
            let capacity = try await ClusterCapacity(session, transfer)
            let chosen = await Targets(session, transfer, source: source.name, mapping: databases)
            targets = chosen
            let unfinished = try await chosen.unfinished()
            let started = try TemporaryServer(source, program: serverProgram)
            server = started
            let copy = try await load(started, monitor)
            let mirror = Mirror(from: copy, to: chosen, capacity: capacity, monitor: monitor)
            try await check(copy, for: chosen, mirror, monitor)
            for database in unfinished { _ = try await chosen.claim(database) }
            try copy.subscribe()
            let move = Switchover(source: running, copy: copy, targets: chosen, mirror: mirror, monitor: monitor)
            try await move.run(comparesFirst: comparesFirst) { try await ClusterCapacity(session, transfer) }
        } catch {
            var failure = CommandFailure(wrapping: error)
            // If the server has died, its connections break a moment before its supervisor notes that.
            try? await Task.sleep(for: .milliseconds(200))
            do { try server?.checkHealth() } catch { failure = CommandFailure(wrapping: error) }
            guard targets?.claimed.isEmpty == false else { throw CommandFailure("nothing was changed: \(failure)") }
            throw CommandFailure(
                "\(failure); the import is unfinished: keep the writers at the source, and run it again"
            )
        }
    }

    /// Waits until the server has all keys.
    private func load(_ server: TemporaryServer, _ monitor: ImportMonitor) async throws -> LocalCopy {
        while true {
            try server.checkHealth()
            if let connection = try? server.connect(), let info = try? connection.require(command("INFO")).fields,
                info["loading"] == "0", info["master_link_status"] != "down"
            {
                return try LocalCopy(server, connection)
            }
            monitor.begin("loading: \(server.activity)")
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Reads all keys, and throws if the cluster cannot take them. It writes nothing.
    private func check(_ copy: LocalCopy, for targets: Targets, _ mirror: Mirror, _ monitor: ImportMonitor) async throws
    {
        let counts = try copy.state().keyCounts.filter { targets.isChosen($0.key) }
        var databases: [(number: Int, target: TargetDatabase?)] = []
        for number in counts.keys.sorted() { databases.append((number, try await targets.inspect(number)?.database)) }
        monitor.begin("checking", keyCount: counts.values.reduce(0, +))
        var capacity = mirror.capacity
        var obstacleCount = 0
        for (database, target) in databases {
            try await copy.scan(database) { names in
                try await copy.read(names, in: database) { portion in
                    for (name, found) in portion {
                        if let reason = mirror.obstacle(to: found, at: name, in: target) {
                            monitor.report(
                                .cannotStore,
                                "cannot store \(SourceKey(database: database, name: name)): \(reason)"
                            )
                            obstacleCount += 1
                        } else if let target, case .value(let value) = found {
                            capacity.add(key: target.key(name).record, valueBytes: value.leastStoredBytes)
                        }
                    }
                }
                monitor.advance(by: names.count)
            }
        }
        if obstacleCount > 0 {
            throw CommandFailure(
                "the cluster cannot store \(obstacleCount) keys; remove them at the source, or choose other databases "
                    + "with --database"
            )
        }
        if let shortage = capacity.shortage { throw CommandFailure(shortage) }
    }
}
