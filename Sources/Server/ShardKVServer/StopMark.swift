import KVRegistry

/// The note by which a node without a disk tells its next process that it has stopped on purpose. It is a key of the
/// registry, whose value is the number of the process.
struct StopMark {
    private let key: String

    init(node: String) { key = "stopped/\(node)" }

    /// A mark that cannot be written makes one restart count as a crash, which is no reason to delay or fail the stop.
    func write(process: UInt64, to registry: any Registry, replacing entries: [RegistryEntry]) async {
        let expected = entries.first { $0.key == key }?.revision ?? 0
        _ = try? await registry.replace([RegistryChange(key: key, expected: expected, value: Array("\(process)".utf8))])
    }

    func isFound(ofProcess process: UInt64, in entries: [RegistryEntry]) -> Bool {
        entries.contains { $0.key == key && $0.value == Array("\(process)".utf8) }
    }
}
