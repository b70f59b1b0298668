import ChildProcess
import Foundation
import Testing

/// A program that ends with the test.
final class RunningProgram: Sendable {
    let process: Child
    private let log = FileManager.default.temporaryDirectory.appending(path: "shardkv-output-\(UUID().uuidString)")

    init(_ path: String, _ arguments: [String]) throws { process = try Child([path] + arguments, log: log) }

    deinit {
        process.end()
        try? FileManager.default.removeItem(at: log)
    }

    var text: String { process.output }

    /// The program that counts up keys, built beside the tests.
    static let worker: String = {
        let executable = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath().path
        // Under `swift test` the runner is the toolchain's; the bundle that it loads stands beside the binary.
        let candidates = ([executable] + CommandLine.arguments.filter { $0.hasSuffix(".xctest") })
            .map { URL(fileURLWithPath: $0).deletingLastPathComponent().appendingPathComponent("RegistryWorker").path }
        return candidates.first { FileManager.default.isExecutableFile(atPath: $0) } ?? candidates[0]
    }()
}

/// Asks again and again until `condition` holds; fails after far more questions than any healthy run takes. They are
/// counted, and not the time, because other tests may hold this one up for long.
func eventually(_ what: String, _ condition: () async throws -> Bool) async throws {
    for _ in 0..<12_000 {
        if try await condition() { return }
        try await Task.sleep(for: .milliseconds(5))
    }
    try #require(Bool(false), "\(what) did not come true")
}
