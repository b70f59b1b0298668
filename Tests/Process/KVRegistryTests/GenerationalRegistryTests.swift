import Foundation
import KVRegistry
import KVRegistryBackends
import Testing

@Suite struct GenerationalRegistryTests {
    private let folder = TemporaryFolder()

    private func open() throws -> GenerationalRegistry {
        GenerationalRegistry(try DirectoryRegistry(path: folder.path))
    }

    @Test func aProcessFollowsARebuildOfAnEmptiedStore() async throws {
        let registry = try open()
        for value in ["1", "2", "3"] { try await registry.put("key", value) }
        let old = try await registry.read()
        var changes = registry.changes(since: old.revision).makeAsyncIterator()
        try FileManager.default.removeItem(atPath: folder.path)
        registry.reject(generationsBefore: 1)
        await #expect(throws: RegistryError.awaitsRebuild) { try await registry.replace([change("other", 0, "x")]) }

        try await open().install([entry("key", "rebuilt", 0)], generation: 1)
        let new = try await registry.read()
        #expect(new.entries == [entry("key", "rebuilt", RegistryGeneration.base(of: 1) + 1)])
        #expect(await changes.next()?.entries == new.entries)
        #expect(try await registry.replace([change("key", 1, "stale")]) == [.conflict(new.entries[0])])
        try await registry.put("key", "next")
        #expect(try await open().values() == ["key": "next"])
    }

    @Test func anEarlierGenerationCannotTouchALaterOne() async throws {
        let earlier = try open()
        try await earlier.put("key", "old")
        try await open().install([entry("key", "rebuilt", 0)], generation: 2)
        _ = try await earlier.replace([change("key", 1, "late"), change("other", 0, "late")])
        for generation in [1, 2] as [UInt64] {
            await #expect(throws: RegistryError.self) {
                try await open().install([entry("key", "late", 0)], generation: generation)
            }
        }
        #expect(try await open().values() == ["key": "rebuilt"])
    }
}
