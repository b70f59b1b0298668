package import KVBackup
import KVOperations
import KVRedisCommands

/// The way back: writes an export into one Redis or a Redis Cluster.
///
/// An export has no deletes, so an old key of the target would bring an ended session back. The target must therefore
/// have no key among those that the export stands for, also in a database of which the export has nothing.
package struct RedisUpload {
    /// Explains how to clear a target without deleting keys that exist nowhere else.
    private static let guide = "docs/guides/migrate-from-redis.md#roll-back-to-redis"

    private let address: SourceAddress
    private let databases: [Int]
    private let prefixes: [[UInt8]]
    private let targetDatabase: Int?

    /// - Parameters:
    ///   - databases: those that the export has selected; empty for all.
    ///   - prefixes: of the keys that it has selected; empty for all.
    ///   - targetDatabase: gets all keys, instead of their own database.
    package init(to address: SourceAddress, databases: [Int], prefixes: [[UInt8]], into targetDatabase: Int?) {
        self.address = address
        self.databases = targetDatabase.map { [$0] } ?? databases
        self.prefixes = prefixes.isEmpty ? [[]] : prefixes
        self.targetDatabase = targetDatabase
    }

    /// Returns the numbers of keys, when the target's primaries and their replicas have them.
    /// - Parameter export: must have the format `redis`.
    /// - Throws: a `CommandFailure` that says whether anything was written.
    package func run(_ export: Export) async throws -> (exported: Int, expired: Int) {
        let target: ExportTarget
        do {
            target = try ExportTarget(address)
            for server in target.servers {
                try server.prepare()
                try requireDatabases(of: export, at: server)
                try refuseOldKeys(at: server)
            }
        } catch { throw CommandFailure("nothing was written: \(error)") }
        do {
            let counts = try await export.run { batch in try batch.withUnsafeBytes { try send($0, to: target) } }
            try target.confirm()
            return counts
        } catch {
            throw CommandFailure(
                "the target has only a part of the keys: \(error); keep the backup, and see \(Self.guide)"
            )
        }
    }

    private func requireDatabases(of export: Export, at server: ExportServer) throws {
        for database in targetDatabase.map({ [$0] }) ?? export.redisDatabases {
            do { try server.ask(command("SELECT", "\(database)")) } catch {
                throw CommandFailure(
                    "\(error); the backup needs database \(database): choose one with --database N --into 0"
                )
            }
        }
    }

    private func refuseOldKeys(at server: ExportServer) throws {
        let used = try server.info().keyCounts.keys.sorted()
        for database in used where databases.isEmpty || databases.contains(database) {
            for prefix in prefixes {
                guard let key = try server.anyKey(in: database, withPrefix: prefix) else { continue }
                throw CommandFailure(
                    "\(server.address) has old keys in database \(database), such as \(Quoting.excerpt(key)), which "
                        + "would bring deleted data back: export to a new Redis, or see \(Self.guide)"
                )
            }
        }
    }

    /// - Parameter commands: each is a SELECT, or has its key as the first argument.
    private func send(_ commands: Bytes, to target: ExportTarget) throws {
        let parser = CommandParser()
        defer { extendLifetime(parser) }
        var rest = commands
        while !rest.isEmpty {
            guard case .complete(let arguments, let length) = parser.parse(rest) else {
                preconditionFailure("an export consists of whole commands")
            }
            rest = rest.part(length..<rest.count)
            if arguments[0].spells("select") {
                let database = targetDatabase.map { "\($0)" } ?? arguments[1].text
                for server in target.servers { try server.enqueue(command("SELECT", database)) }
            } else {
                try target.server(of: arguments[1]).enqueue(arguments.map { Array($0) })
            }
        }
        for server in target.servers { try server.flush() }
    }
}
