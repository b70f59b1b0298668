import KVOperations

/// Dump files, such as one of each primary of a Cluster. No key may be in two of them.
final class Dumps: KeySource {
    let names: [String]
    private(set) var servers: [SourceServer] = []
    private let processes: [TemporaryServer]

    /// Returns when all are loaded.
    init(_ paths: [String], program: String?, _ monitor: ImportMonitor) async throws {
        monitor.begin("verifying the dumps")
        let files = try paths.map(DumpFile.init)
        names = files.map(\.path)
        processes = try files.map { try TemporaryServer($0, program: program) }
        for (name, process) in zip(names, processes) {
            monitor.begin("loading \(name)")
            servers.append(try await process.connect())
        }
    }

    func divide(_ names: [[UInt8]], in database: Int) throws -> [[[UInt8]]] {
        if servers.count == 1 { return [names] }
        let presence = try servers.map { try KeyReader($0, database).exist(names) }
        var parts = [[[UInt8]]](repeating: [], count: servers.count)
        for (index, name) in names.enumerated() {
            let holders = servers.indices.filter { presence[$0][index] }
            guard holders.count <= 1 else {
                throw CommandFailure(
                    "\(SourceKey(database: database, name: name)) is both in \(self.names[holders[0]]) and in "
                        + "\(self.names[holders[1]]): give one dump of each primary, made while no slot moves"
                )
            }
            parts[holders.first ?? 0].append(name)
        }
        return parts
    }

    func stray(among names: [[UInt8]], at server: Int) -> [UInt8]? { nil }

    func verify() throws { for process in processes { try process.checkHealth() } }
}
