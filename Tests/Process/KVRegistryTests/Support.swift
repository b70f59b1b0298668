import Foundation
import KVRegistry
import Testing

/// A folder of the test's own.
final class TemporaryFolder: Sendable {
    let path = NSTemporaryDirectory() + "shardkv-registry-\(UUID().uuidString)"

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func names(_ folder: String = "") -> [String] {
        ((try? FileManager.default.contentsOfDirectory(atPath: "\(path)/\(folder)")) ?? []).sorted()
    }

    func text(_ file: String) -> String {
        String(decoding: FileManager.default.contents(atPath: "\(path)/\(file)") ?? Data(), as: UTF8.self)
    }

    func write(_ text: String, to file: String) throws {
        try Data(text.utf8).write(to: URL(fileURLWithPath: "\(path)/\(file)"))
    }
}

func change(_ key: String, _ expected: UInt64, _ value: String) -> RegistryChange {
    RegistryChange(key: key, expected: expected, value: Array(value.utf8))
}

func entry(_ key: String, _ value: String, _ revision: UInt64) -> RegistryEntry {
    RegistryEntry(key: key, value: Array(value.utf8), revision: revision)
}

extension Registry {
    /// Replaces what there is.
    func put(_ key: String, _ value: String) async throws {
        while true {
            let revision = try await read().entries.first { $0.key == key }?.revision ?? 0
            if case .written = try await replace([change(key, revision, value)])[0] { return }
        }
    }

    func values() async throws -> [String: String] {
        let entries = try await read().entries.map { ($0.key, String(decoding: $0.value, as: UTF8.self)) }
        return Dictionary(uniqueKeysWithValues: entries)
    }
}
