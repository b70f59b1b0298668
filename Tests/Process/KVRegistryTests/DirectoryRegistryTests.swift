import Foundation
import KVRegistry
import Testing

@testable import KVRegistryBackends

struct DirectoryRegistryTests {
    private let folder = TemporaryFolder()

    private func open() throws -> DirectoryRegistry {
        try DirectoryRegistry(path: folder.path)
    }

    @Test func oldFilesGo() async throws {
        let registry = try open()
        let value = String(repeating: "x", count: 1000)
        for step in 0..<500 { try await registry.put("k\(step % 10)", value + "\(step)") }
        #expect(folder.names("writes").count < 100)
        #expect(folder.names("head").count == 1)
        #expect(try await open().read() == registry.read())
    }

    @Test func aPowerFailureTakesBackOnlyTheLastWrites() async throws {
        let registry = try open()
        for step in 1...5 { try await registry.put("a", "\(step)") }
        for name in folder.names("writes") where name.hasPrefix("5-") || name.hasPrefix("4-") {
            try folder.write("", to: "writes/\(name)")
        }
        let after = try open()
        #expect(try await after.read() == RegistrySnapshot(entries: [entry("a", "3", 3)], revision: 5))
        // No revision is given twice.
        #expect(try await after.replace([change("a", 3, "6")]) == [.written(revision: 6)])
        #expect(try await open().read() == RegistrySnapshot(entries: [entry("a", "6", 6)], revision: 6))
    }

    @Test func damagedFilesAreAnError() async throws {
        let registry = try open()
        try await registry.put("a", "1")
        let name = folder.names("writes")[0]
        try folder.write(folder.text("writes/\(name)").replacing("a 1", with: "a 2"), to: "writes/\(name)")
        let error = await #expect(throws: RegistryError.self) { try await open().read() }
        #expect(error?.reason == .unusable)
        #expect(error?.message.contains("damaged") == true)
    }

    @Test func aRegistryThatWasRemovedOrWentBackIsAnError() async throws {
        let registry = try open()
        try await registry.put("a", "1")
        let backup = folder.path + ".backup"
        defer { try? FileManager.default.removeItem(atPath: backup) }
        try FileManager.default.copyItem(atPath: folder.path, toPath: backup)
        try await registry.put("a", "2")
        for kind in ["head", "writes"] {
            for name in folder.names(kind) {
                try FileManager.default.removeItem(atPath: "\(folder.path)/\(kind)/\(name)")
            }
            for name in try FileManager.default.contentsOfDirectory(atPath: "\(backup)/\(kind)") {
                try FileManager.default.copyItem(
                    atPath: "\(backup)/\(kind)/\(name)",
                    toPath: "\(folder.path)/\(kind)/\(name)"
                )
            }
        }
        let error = await #expect(throws: RegistryError.self) { try await registry.replace([change("a", 1, "3")]) }
        #expect(error?.reason == .wentBack)
        #expect(try await open().values() == ["a": "1"])

        try FileManager.default.removeItem(atPath: folder.path)
        let removed = await #expect(throws: RegistryError.self) { try await registry.read() }
        #expect(removed?.reason == .unusable)
        #expect(removed?.message.contains("was removed") == true)
    }

    @Test func onlyItsOwnerCanReadIt() async throws {
        let registry = try open()
        try await registry.put("cluster", "secret")
        try await registry.begin(process: 1, node: "n1")
        for (path, mode) in [
            ("", 0o700), ("writes", 0o700), ("writes/" + folder.names("writes")[0], 0o600), ("nodes/n1.lock", 0o600),
        ] {
            let attributes = try FileManager.default.attributesOfItem(atPath: "\(folder.path)/\(path)")
            #expect(attributes[.posixPermissions] as? Int == mode, "\(path)")
        }
    }

    @Test func aFolderWithOtherFilesIsRefused() throws {
        try FileManager.default.createDirectory(atPath: folder.path, withIntermediateDirectories: true)
        try folder.write("mine", to: "letter.txt")
        let error = #expect(throws: RegistryError.self) { try open() }
        #expect(error?.message.contains("letter.txt") == true)
        #expect(folder.names() == ["letter.txt"])
    }

    @Test func networkFileSystemsAreKnown() {
        #expect([0x6969, 0xff53_4d42].allSatisfy(RegistryFolders.isNetworkFileSystem))
        // ext4, tmpfs, overlayfs, FUSE.
        #expect(![0xef53, 0x0102_1994, 0x794c_7630, 0x6573_5546].contains(where: RegistryFolders.isNetworkFileSystem))
    }

    @Test func aPathThatCannotBeMadeIsNamed() {
        let error = #expect(throws: RegistryError.self) { try DirectoryRegistry(path: "/proc/shardkv/registry") }
        #expect(error?.message.hasPrefix("cannot make /proc/shardkv") == true)
        #expect(error?.isRetryable == false)
    }
}
