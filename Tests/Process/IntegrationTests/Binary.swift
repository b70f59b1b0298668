import ChildProcess
import Foundation
import Testing

/// The programs that the process tests run.
enum Binary {
    /// `shardkv`: SHARDKV_BINARY, or the one built beside the tests.
    static let path: String = {
        if let path = ProcessInfo.processInfo.environment["SHARDKV_BINARY"], !path.isEmpty { return path }
        return beside("shardkv")
    }()

    /// The driver of chaos runs.
    static let chaos = beside("Chaos")

    /// The driver of simulated histories.
    static let simulate = beside("Simulate")

    private static func beside(_ name: String) -> String {
        let executable = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        var directories = [executable.deletingLastPathComponent()]
        // Under `swift test` the runner is the toolchain's; the bundle that it loads stands beside the binary.
        directories += CommandLine.arguments.filter { $0.hasSuffix(".xctest") }
            .map { URL(fileURLWithPath: $0).deletingLastPathComponent() }
        for directory in directories {
            let candidate = directory.appendingPathComponent(name).path
            if FileManager.default.isExecutableFile(atPath: candidate) { return candidate }
        }
        fatalError("no \(name) beside \(directories.map(\.path)); build it first")
    }
}

/// A program of others that scripts/test.sh puts into .build/tools.
func tool(_ name: String) throws -> String {
    let root = URL(filePath: #filePath).appending(path: "../../../..").standardized
    let path = root.appending(path: ".build/tools/usr/bin/\(name)").path
    try #require(FileManager.default.isExecutableFile(atPath: path), "scripts/test.sh provides \(path)")
    return path
}

/// What a finished process left.
struct Finished {
    var exitCode: Int32
    var output: [UInt8]
    var errors: String

    var text: String { String(decoding: output, as: UTF8.self) }
}

/// A process of the test's own. Its output goes to files, so that a full pipe never stops it.
final class RunningProcess {
    private let child: Child
    private let directory: URL

    init(
        _ arguments: [String],
        executable: String = Binary.path,
        input: [UInt8]? = nil,
        environment: [String: String] = [:],
        currentDirectory: URL? = nil
    )
        throws
    {
        directory = FileManager.default.temporaryDirectory.appendingPathComponent("shardkv-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        try Data(input ?? []).write(to: directory.appending(path: "in"))
        child = try Child(
            [executable] + arguments,
            environment: environment,
            directory: currentDirectory,
            input: directory.appending(path: "in"),
            log: directory.appending(path: "out"),
            errors: directory.appending(path: "err")
        )
    }

    deinit {
        child.end()
        try? FileManager.default.removeItem(at: directory)
    }

    var identifier: pid_t { child.identifier }
    var isRunning: Bool { child.isRunning }
    var output: [UInt8] { (FileManager.default.contents(atPath: path("out")) ?? Data()).map { $0 } }
    var errors: String { String(decoding: FileManager.default.contents(atPath: path("err")) ?? Data(), as: UTF8.self) }

    func signal(_ number: Int32) { child.signal(number) }

    /// Waits for the end; a process that takes longer than any healthy one is killed and shows as exit code 137.
    func finish(within seconds: Int = 120) async throws -> Finished {
        let remark = await child.wait(seconds: seconds) ? "" : "\n(killed: did not end by itself)"
        try Task.checkCancellation()
        return Finished(exitCode: child.exitCode!, output: output, errors: errors + remark)
    }

    private func path(_ name: String) -> String { directory.appendingPathComponent(name).path }
}

/// Runs `shardkv` to its end.
func shardkv(
    _ arguments: String...,
    input: [UInt8]? = nil,
    environment: [String: String] = [:],
    currentDirectory: URL? = nil
) async throws -> Finished {
    try await RunningProcess(
        arguments,
        input: input,
        environment: environment,
        currentDirectory: currentDirectory
    ).finish()
}
