import KVRegistry
import KVRegistryBackends
import TestCluster
import TestTiers
import Testing

/// What every registry does.
@Suite(.requiresEtcd, .serialized) struct RegistryTests {
    enum Kind: CaseIterable { case directory, etcd }

    /// A registry that two processes use.
    private final class Shared {
        private let folder = TemporaryFolder()
        private let server: Etcd?
        let one: any Registry
        let other: any Registry

        init(_ kind: Kind) async throws {
            server = kind == .etcd ? try await Etcd.quick() : nil
            let (server, path) = (server, folder.path)
            func open() throws -> any Registry {
                try server?.registry() ?? DirectoryRegistry(path: path)
            }
            (one, other) = (try open(), try open())
        }
    }

    @Test(arguments: Kind.allCases) func twoProcessesSeeOneSequence(kind: Kind) async throws {
        let registry = try await Shared(kind)
        let (one, other) = (registry.one, registry.other)
        #expect(try await one.read().entries == [])
        let first = try await one.replace([change("a", 0, "1"), change("b", 0, "1")])
        guard case .written(let start) = first[0] else { return #expect(Bool(false), "\(first)") }
        #expect(first == [.written(revision: start), .written(revision: start)])
        #expect(try await other.replace([change("a", 0, "2")]) == [.conflict(entry("a", "1", start))])
        #expect(try await other.replace([change("c", start, "2")]) == [.conflict(nil)])
        #expect(
            try await other.replace([change("a", start, "2"), change("b", 99, "2")])
                == [.written(revision: start + 1), .conflict(entry("b", "1", start))]
        )
        let all = RegistrySnapshot(entries: [entry("b", "1", start), entry("a", "2", start + 1)], revision: start + 1)
        try await other.check()
        #expect(try await one.read() == all)
        #expect(try await one.replace([]) == [])
    }

    @Test(arguments: Kind.allCases) func anyKeyAndValueIsKept(kind: Kind) async throws {
        let registry = try await Shared(kind)
        let values = [
            "key with space": "100 % of\n\u{1b}[31mred\u{0}", "x": "", "größe": "zwölf", "%20": "%", "a/b": "\\",
        ]
        for (key, value) in values { try await registry.one.put(key, value) }
        #expect(try await registry.other.values() == values)
        let bytes = RegistryChange(key: "bytes", expected: 0, value: Array(0...255))
        _ = try await registry.one.replace([bytes])
        #expect(try await registry.other.read().entries.last?.value == Array(0...255))
    }

    @Test(arguments: Kind.allCases) func thousandsOfChangesAreOneCall(kind: Kind) async throws {
        let registry = try await Shared(kind)
        var changes = (0..<2000).map { change("shard/\($0)", 0, String(repeating: "x", count: 300)) }
        // Of two changes of one key the first wins.
        changes.append(change("shard/0", 0, "late"))
        let outcomes = try await registry.one.replace(changes)
        #expect(outcomes.count == 2001)
        #expect(outcomes.dropLast().allSatisfy { if case .written = $0 { true } else { false } })
        #expect(outcomes.last == .conflict(try await registry.other.read().entries.first { $0.key == "shard/0" }))
        #expect(try await registry.other.read().entries.count == 2000)
    }

    @Test(arguments: Kind.allCases) func aChangeIsTold(kind: Kind) async throws {
        let registry = try await Shared(kind)
        try await registry.one.put("a", "1")
        let start = try await registry.one.read().revision
        try await registry.one.put("b", "2")
        var changes = registry.other.changes(since: start).makeAsyncIterator()
        #expect(await changes.next() == RegistrySnapshot(entries: [entry("b", "2", start + 1)], revision: start + 1))
        for step in 2...50 {
            let revision = start + UInt64(step)
            async let next = changes.next()
            try await registry.one.put("a", "\(step)")
            #expect(await next == RegistrySnapshot(entries: [entry("a", "\(step)", revision)], revision: revision))
        }
    }

    @Test(arguments: Kind.allCases) func changesEndWithTheirTask(kind: Kind) async throws {
        let registry = try await Shared(kind)
        let task = Task { [other = registry.other] in for await _ in other.changes(since: 0) {} }
        try await registry.one.put("a", "1")
        task.cancel()
        await task.value
    }
}
