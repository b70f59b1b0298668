import KVOperations

/// A key of the source.
struct SourceKey: Hashable, Sendable, CustomStringConvertible {
    let database: Int
    let name: [UInt8]

    var description: String { "key \(Quoting.excerpt(name)) of database \(database)" }

    func hash(into hasher: inout Hasher) {
        hasher.combine(database)
        name.withUnsafeBytes { hasher.combine(bytes: $0) }
    }
}

/// The source cannot be read or trusted for now.
struct Interruption: Error, CustomStringConvertible {
    let description: String
    /// Whether a switch is refused. Otherwise it waits for the source.
    let refusesSwitch: Bool

    init(_ description: String, refusesSwitch: Bool = false) {
        self.description = description
        self.refusesSwitch = refusesSwitch
    }
}

/// The servers that together have all keys of an import.
protocol KeySource: AnyObject {
    /// A later run recognizes the source by any of these names. The first is the one that the operator gave.
    var names: [String] { get }
    var servers: [SourceServer] { get }

    /// Returns the names that each of `servers` must be asked for.
    func divide(_ names: [[UInt8]], in database: Int) throws -> [[[UInt8]]]

    /// Returns a name that one of `servers` has listed, although `divide` would look for it at another.
    func stray(among names: [[UInt8]], at server: Int) -> [UInt8]?

    /// Throws unless all that was read so far came from the right servers.
    func verify() throws
}

/// Reads the keys that the operator has chosen.
///
/// A key may change between two commands that read it. That does no harm: the source also reports the change, after
/// which the key is read again.
struct ChosenKeys {
    typealias Portion = [(name: [UInt8], found: KeyReader.Found)]

    private struct Cursor {
        let database: Int
        var server = 0
        var position = "0"
    }

    let source: any KeySource
    let choice: RedisImport.Choice

    /// The counts of each chosen database that has keys, whatever their prefixes.
    var counts: [Int: ServerInfo.KeyCount] {
        var counts: [Int: ServerInfo.KeyCount] = [:]
        for (database, count) in source.servers.flatMap(\.info.keyCounts) where choice.includes(database: database) {
            counts[database, default: .init()].all += count.all
            counts[database, default: .init()].expiring += count.expiring
        }
        return counts
    }

    /// Calls `body` with some thousands of names at a time. The databases take turns. A name may come twice.
    func scan(_ activity: String, _ monitor: ImportMonitor, _ body: (Int, [[UInt8]]) async throws -> Void) async throws
    {
        monitor.begin(activity, keyCount: counts.values.reduce(0) { $0 + $1.all })
        var turns = counts.keys.sorted().map { Cursor(database: $0) }[...]
        while var cursor = turns.popFirst() {
            var names: [[UInt8]] = []
            while names.count < 16384, cursor.server < source.servers.count {
                let page = try KeyReader(source.servers[cursor.server], cursor.database).names(at: cursor.position)
                try refuseStrays(among: page.names, at: cursor)
                names += page.names
                cursor.position = page.next
                if page.next == "0" { cursor.server += 1 }
            }
            if cursor.server < source.servers.count { turns.append(cursor) }
            try source.verify()
            let chosen = Set(names.filter(choice.includes(name:)).map(Name.init))
            if !chosen.isEmpty { try await body(cursor.database, chosen.map(\.bytes)) }
            monitor.advance(by: names.count)
        }
    }

    private func refuseStrays(among names: [[UInt8]], at cursor: Cursor) throws {
        guard let name = source.stray(among: names.filter(choice.includes(name:)), at: cursor.server) else { return }
        try source.verify()
        throw CommandFailure(
            "\(source.servers[cursor.server].name) has \(SourceKey(database: cursor.database, name: name)) in another "
                + "node's slot, where nobody can read it: run redis-cli --cluster fix with "
                + "--cluster-search-multiple-owners"
        )
    }

    /// Returns the names that have no value, or are not chosen.
    func absent(of names: [[UInt8]], in database: Int) throws -> [[UInt8]] {
        var absent = names.filter { !choice.includes(name: $0) }
        let parts = try source.divide(names.filter(choice.includes(name:)), in: database)
        for (server, names) in zip(source.servers, parts) {
            absent += zip(names, try KeyReader(server, database).exist(names)).filter { !$1 }.map(\.0)
        }
        try source.verify()
        return absent
    }

    /// Reads keys, and passes them to `body` in portions of about 16 MiB at most. A key that is not chosen is absent.
    func read(_ names: [[UInt8]], in database: Int, _ body: (Portion) async throws -> Void) async throws {
        var portion: Portion = names.filter { !choice.includes(name: $0) }.map { ($0, .absent) }
        var bytes = 0
        let parts = try source.divide(names.filter(choice.includes(name:)), in: database)
        for (server, names) in zip(source.servers, parts) {
            for names in names.batches(of: 256) {
                for (name, found) in zip(names, try KeyReader(server, database).read(names)) {
                    portion.append((name, found))
                    bytes += name.count + 512
                    if case .value(let value) = found { bytes += value.bytes }
                }
                guard bytes >= 16 << 20 else { continue }
                try source.verify()
                try await body(exchange(&portion, with: []))
                bytes = 0
            }
        }
        if portion.isEmpty { return }
        try source.verify()
        try await body(portion)
    }
}

extension Array {
    func batches(of size: Int) -> [[Element]] {
        stride(from: 0, to: count, by: size).map { Array(self[$0...].prefix(size)) }
    }
}
