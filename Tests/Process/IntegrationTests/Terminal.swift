import Foundation
import Synchronization
import TestCluster
import Testing

private final class Screen: Sendable {
    let bytes = Mutex<[UInt8]>([])
}

/// A `shardkv` command that a person runs at a terminal.
final class Terminal {
    private let child: Child
    private let keyboard: FileHandle
    private let theirs: FileHandle
    private let screen = Screen()
    private let modes: [UInt8]

    init(_ arguments: [String], environment: [String: String]) throws {
        var (ours, theirs) = (Int32(-1), Int32(-1))
        try #require(openpty(&ours, &theirs, nil, nil, nil) == 0)
        keyboard = FileHandle(fileDescriptor: ours, closeOnDealloc: true)
        self.theirs = FileHandle(fileDescriptor: theirs, closeOnDealloc: true)
        modes = Self.modes(self.theirs)
        let device = URL(filePath: String(cString: ttyname(theirs)))
        // With a session of its own, whose terminal this is: so Ctrl-C reaches it.
        let command = ["setsid", "--ctty", "--wait", Binary.path] + patient(arguments)
        child = try Child(command, environment: environment, input: device, log: device)
        keyboard.readabilityHandler = { [screen] keyboard in
            let bytes = Array(keyboard.availableData)
            screen.bytes.withLock { $0 += bytes }
        }
    }

    deinit {
        keyboard.readabilityHandler = nil
        child.end()
    }

    /// What was shown so far.
    var text: String {
        String(decoding: screen.bytes.withLock { $0 }, as: UTF8.self).replacingOccurrences(of: "\r\n", with: "\n")
    }

    /// As fast as a paste.
    func type(_ text: String) throws { try keyboard.write(contentsOf: Data(text.utf8)) }

    func shows(_ text: String, times: Int = 1) async throws {
        try await eventually("the terminal shows '\(text)'") {
            self.text.components(separatedBy: text).count > times
        }
    }

    /// Waits for the command's end.
    /// - Returns: Its exit code, and whether the terminal is as it was before.
    func end() async throws -> (exitCode: Int32, isRestored: Bool) {
        try await eventually("the command ends") { !self.child.isRunning }
        return (child.exitCode!, Self.modes(theirs) == modes)
    }

    private static func modes(_ terminal: FileHandle) -> [UInt8] {
        var modes = termios()
        tcgetattr(terminal.fileDescriptor, &modes)
        return withUnsafeBytes(of: modes, Array.init)
    }
}
