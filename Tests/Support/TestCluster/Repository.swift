package import Foundation

/// The source tree from which the tests were built.
package enum Repository {
    package static let root = URL(filePath: #filePath).appending(path: "../../../..").standardized

    /// - Parameter path: relative to the root.
    package static func file(_ path: String) -> URL { root.appending(path: path) }

    package static func text(of path: String) throws -> String { try String(contentsOf: file(path), encoding: .utf8) }
}

/// The paths of the programs that tests and tools start.
package enum Binary {
    /// `shardkv`: SHARDKV_BINARY, or the one that was built with the tests.
    package static let path: String = {
        if let path = ProcessInfo.processInfo.environment["SHARDKV_BINARY"], !path.isEmpty { return path }
        return built("shardkv")
    }()

    /// An executable of this package, from the same build as the running program.
    package static func built(_ name: String) -> String {
        let executable = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath().path
        // Under `swift test` the runner belongs to the toolchain, and the bundle that it loads is in the build folder.
        let candidates = ([executable] + CommandLine.arguments.filter { $0.hasSuffix(".xctest") })
            .map { URL(filePath: $0).deletingLastPathComponent().appending(path: name).path }
        return candidates.first(where: FileManager.default.isExecutableFile) ?? candidates[0]
    }

    /// A third-party program, such as etcd: the one that the scripts unpack into .build/tools, or one on the PATH.
    package static func provided(_ name: String) throws -> String {
        let searchPath = ProcessInfo.processInfo.environment["PATH"]?.components(separatedBy: ":") ?? []
        let candidates = ([Repository.file(".build/tools/usr/bin").path] + searchPath).map { "\($0)/\(name)" }
        guard let path = candidates.first(where: FileManager.default.isExecutableFile) else {
            throw HarnessError("\(name) is not on the PATH; install it, or run the test with scripts/test.sh")
        }
        return path
    }

    /// Compiles a C file into a library for LD_PRELOAD.
    /// - Returns: the library's path.
    package static func library(from source: URL, in directory: URL) async throws -> String {
        let library = directory.appending(path: source.lastPathComponent + ".so").path
        let arguments = ["-shared", "-fPIC", "-O1", "-Wall", "-Wextra", "-Werror", "-o", library, source.path]
        let result = try await RunningProcess(arguments, executable: "cc").finish(within: 300)
        guard result.exitCode == 0 else { throw HarnessError("can't compile \(source.path): \(result.errors)") }
        return library
    }
}

/// A folder for the files of processes.
final class Folder: Sendable {
    let url: URL
    private let isTemporary: Bool

    /// - Parameter url: the folder, or nil for a temporary folder, which is removed with this object.
    init(_ url: URL? = nil) throws {
        isTemporary = url == nil
        self.url = url ?? FileManager.default.temporaryDirectory.appending(path: "shardkv-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: self.url, withIntermediateDirectories: true)
    }

    deinit { if isTemporary { try? FileManager.default.removeItem(at: url) } }

    /// A file that does not exist yet: NAME.1.log for the first process of that name, then NAME.2.log, and so on.
    func newLog(_ name: String) -> URL {
        var number = 1
        while true {
            let log = url.appending(path: "\(name).\(number).log")
            if case let file = open(log.path, O_CREAT | O_EXCL | O_CLOEXEC, 0o644), file >= 0 || errno != EEXIST {
                close(file)
                return log
            }
            number += 1
        }
    }
}

/// A process did not start, or a cluster did not reach the state that a test waited for.
package struct HarnessError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}
