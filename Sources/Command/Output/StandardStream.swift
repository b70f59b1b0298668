import Glibc
import KVOperations
import KVStatus

/// Unbuffered access to standard input, output and error.
enum StandardStream: Int32 {
    case input = 0
    case output = 1
    case error = 2

    var isTerminal: Bool { isatty(rawValue) == 1 }

    /// Whether the stream is an empty regular file, as after a shell's `>` redirection.
    var isEmptyFile: Bool {
        var file = stat()
        return fstat(rawValue, &file) == 0 && file.st_mode & S_IFMT == S_IFREG && file.st_size == 0
    }

    /// Keeps other users from reading the stream's file, if it is one. Call it before a secret is written.
    func makePrivate() throws(CommandFailure) {
        var file = stat()
        guard fstat(rawValue, &file) == 0, file.st_mode & S_IFMT == S_IFREG, file.st_mode & 0o077 != 0 else { return }
        guard fchmod(rawValue, file.st_mode & 0o700) == 0 else {
            throw CommandFailure(
                "other users can read the output file, and its mode cannot be changed: "
                    + "\(String(cString: strerror(errno))); write to a file of your own"
            )
        }
    }

    /// Opens placeholders for the standard descriptors that are closed at the start. Otherwise the next file or
    /// connection would get one of them, and receive output. Reads and writes of a placeholder fail.
    static func fillClosed() {
        for stream in [input, output, error] where fcntl(stream.rawValue, F_GETFD) == -1 {
            _ = open("/dev/null", stream == .input ? O_WRONLY : O_RDONLY)
        }
    }

    /// Writes all bytes. Throws `.readerLeft` if the pipe is closed, and the system's error for other failures.
    func write(_ bytes: [UInt8]) throws(CommandFailure) {
        try Self.write(bytes, to: rawValue)
    }

    /// Like `write`, for a command with side effects. If the pipe is closed, such a command leaves work undone, so it
    /// exits with the code for SIGPIPE instead of 0.
    func writeReply(_ bytes: [UInt8]) throws(CommandFailure) {
        do throws(CommandFailure) { try write(bytes) } catch {
            throw error.exitCode == 0 ? CommandFailure("", exitCode: 128 + SIGPIPE) : error
        }
    }

    /// As `write`, to any open file.
    static func write(_ bytes: [UInt8], to descriptor: Int32) throws(CommandFailure) {
        var written = 0
        while written < bytes.count {
            let count = bytes.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress! + written, $0.count - written) }
            if count >= 0 {
                written += count
            } else if errno == EAGAIN {
                // Another process has made the terminal or pipe non-blocking, so wait until it is writable.
                var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&waiting, 1, -1)
            } else if errno == EPIPE {
                throw .readerLeft
            } else if errno != EINTR {
                throw CommandFailure("cannot write: \(String(cString: strerror(errno)))")
            }
        }
    }

    /// Writes text, which may contain names that others have chosen. They cannot control a terminal.
    func write(_ text: String) throws(CommandFailure) {
        try write(Array(text.withVisibleControls.utf8))
    }

    /// On a terminal, erases the screen.
    func clearScreen() {
        if isTerminal { try? write(Array("\u{1b}[H\u{1b}[2J".utf8)) }
    }

    /// On a terminal, erases the line of the cursor.
    func clearLine() {
        if isTerminal { try? write(Array("\r\u{1b}[K".utf8)) }
    }

    /// Like `note`, for advice that scripts do not need. It is written only if standard error is a terminal.
    static func hint(_ line: String) {
        if StandardStream.error.isTerminal { note("hint: \(line)") }
    }

    /// Writes a line to standard error, and ignores failures.
    static func note(_ line: String) {
        try? StandardStream.error.write(line + "\n")
    }
}
