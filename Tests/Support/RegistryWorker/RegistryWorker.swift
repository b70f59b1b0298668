internal import Glibc
internal import KVRegistry
internal import KVRegistryBackends

/// Counts up the values of a few keys beside other processes, each step a compare-and-set:
///
///     RegistryWorker REGISTRY NODE PROCESS STEPS
///
/// Writes a line for each step that the registry has confirmed: key, value, revision. It may be killed at any moment.
@main
struct RegistryWorker {
    private let registry: any Registry
    /// A repeated request counts as written if the registry has its value. So no two workers pad alike.
    private let zeros: String
    private var known: [String: RegistryEntry] = [:]
    private var steps = 0

    static func main() async throws {
        let arguments = CommandLine.arguments
        var worker = RegistryWorker(registry: try openRegistry(arguments[1]), process: Int(arguments[3])!)
        try await worker.registry.begin(process: UInt64(arguments[3])!, node: arguments[2])
        while worker.steps < Int(arguments[4])! {
            do {
                try await worker.step()
            } catch {
                guard (error as? RegistryError)?.isRetryable == true else { throw error }
            }
        }
    }

    private init(registry: any Registry, process: Int) {
        self.registry = registry
        zeros = String(repeating: "0", count: process)
    }

    /// One to three keys at once.
    private mutating func step() async throws {
        let keys = (0..<5).map { "k\($0)" }.shuffled().prefix(.random(in: 1...3))
        let changes = keys.map { key in
            let value = Int(known[key].map { String(decoding: $0.value, as: UTF8.self) } ?? "0")!
            let next = Array("\(zeros)\(value + 1)".utf8)
            return RegistryChange(key: key, expected: known[key]?.revision ?? 0, value: next)
        }
        for (change, outcome) in zip(changes, try await registry.replace(changes)) {
            switch outcome {
            case .written(let revision):
                known[change.key] = RegistryEntry(key: change.key, value: change.value, revision: revision)
                print(change.key, String(decoding: change.value, as: UTF8.self), revision)
                steps += 1
            case .conflict(let entry): known[change.key] = entry
            }
        }
        fflush(nil)
    }
}
