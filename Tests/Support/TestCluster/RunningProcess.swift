package import Foundation

/// How long a test waits for a state or an exit. It is generous, because it costs nothing when the test passes.
package let waitLimitSeconds = 300

/// The exit code and the output of a process that has exited.
package struct Finished: Sendable {
    package var exitCode: Int32
    package var output: [UInt8]
    package var errors: String

    package var text: String { String(decoding: output, as: UTF8.self) }
}

/// A process that is killed when this object is released. Its output goes to files, so a full pipe never blocks it.
package final class RunningProcess: Sendable {
    private let child: Child
    private let folder: Folder?
    private let files: (output: URL, errors: URL)

    /// - Parameters:
    ///   - launcher: a command that runs the executable, such as `env` or `nsenter` with its options.
    ///   - log: a new file for both standard output and standard error, or nil for two temporary files.
    package init(
        _ arguments: [String],
        executable: String = Binary.path,
        by launcher: [String] = [],
        input: [UInt8]? = nil,
        environment: [String: String] = [:],
        currentDirectory: URL? = nil,
        log: URL? = nil
    ) throws {
        let folder = log == nil || input != nil ? try Folder() : nil
        let file = { (name: String) in folder!.url.appending(path: name) }
        if let input { try Data(input).write(to: file("in")) }
        self.folder = folder
        files = (log ?? file("out"), log ?? file("err"))
        child = try Child(
            launcher + [executable] + arguments,
            environment: environment,
            directory: currentDirectory,
            input: input == nil ? URL(filePath: "/dev/null") : file("in"),
            log: files.output,
            errors: files.errors
        )
    }

    deinit { child.end() }

    package var identifier: Int32 { child.identifier }
    package var isRunning: Bool { child.isRunning }
    package var output: [UInt8] { Array(FileManager.default.contents(atPath: files.output.path) ?? Data()) }
    package var text: String { String(decoding: output, as: UTF8.self) }

    package var errors: String {
        String(decoding: FileManager.default.contents(atPath: files.errors.path) ?? Data(), as: UTF8.self)
    }

    package func signal(_ number: Int32) { child.signal(number) }

    /// Sends the signal, resumes the process if it is stopped, and blocks until it has exited.
    package func end(by number: Int32 = SIGKILL) { child.end(by: number) }

    /// Waits for the exit, and kills the process if that takes too long.
    /// - Returns: whether it exited in time.
    @discardableResult
    package func wait(seconds: Int = 60) async -> Bool { await child.wait(seconds: seconds) }

    /// Waits for the exit. A process that takes longer than any healthy one is killed, and has the exit code 137.
    package func finish(within seconds: Int = waitLimitSeconds) async throws -> Finished {
        let remark = await wait(seconds: seconds) ? "" : "\n(killed: did not end by itself)"
        try Task.checkCancellation()
        return Finished(exitCode: child.exitCode!, output: output, errors: errors + remark)
    }
}

/// Gives a command that reads or writes keys a timeout of a minute, unless it has one. On a busy machine a debug build
/// can spend the default of three seconds on its first connection.
package func patient(_ words: [String]) -> [String] {
    guard let command = words.first, ["set", "get", "delete", "shell", "contents"].contains(command),
        !words.contains(where: { $0.hasPrefix("--timeout") })
    else { return words }
    return [command, "--timeout", "60s"] + words.dropFirst()
}

/// Runs `shardkv` until it exits. Its calls are `patient`.
package func shardkv(
    _ arguments: String...,
    input: [UInt8]? = nil,
    environment: [String: String] = [:],
    currentDirectory: URL? = nil
) async throws -> Finished {
    let words = patient(arguments)
    return try await RunningProcess(words, input: input, environment: environment, currentDirectory: currentDirectory)
        .finish()
}

/// Polls until `condition` holds. It throws if a poll that began after the time limit fails too, so a process that was
/// held up gets a last look.
package func eventually(
    _ what: String,
    within seconds: Double = Double(waitLimitSeconds),
    _ condition: () async throws -> Bool
) async throws {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while true {
        let isLast = ContinuousClock.now >= deadline
        if try await condition() { return }
        if isLast { throw HarnessError("\(what) did not come true within \(seconds) s") }
        try await Task.sleep(for: .milliseconds(20))
    }
}
