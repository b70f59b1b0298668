import CEdit
import Dispatch
import Glibc

/// Reads lines from a terminal, with libedit's line editing and a persistent history. Only one task at a time may call
/// `next`.
final class LineEditor: LineSource, @unchecked Sendable {
    private static let keptLines: Int32 = 1000
    /// Longer lines are not added to the history.
    private static let maxKeptBytes = 64 << 10
    private static nonisolated(unsafe) let prompt = strdup("shardkv> ")

    private let queue = DispatchQueue(label: "shardkv.line-editor")
    private let editor: OpaquePointer
    private let history: OpaquePointer
    private let historyFile = LineEditor.historyFile
    /// The stream on which the prompt and the edited line appear.
    private let screen: StandardStream

    /// Takes control of the terminal until `close`. Returns nil if standard input is not a terminal, neither output
    /// stream is one, or line editing is disabled.
    init?() {
        guard StandardStream.input.isTerminal,
            let screen = [StandardStream.output, .error].first(where: \.isTerminal)
        else { return nil }
        self.screen = screen
        TerminalModes.restoreOnSignals()
        setlocale(LC_CTYPE, "C.UTF-8")
        guard let editor = el_open("shardkv", screen == .output ? 1 : 0), let history = history_init() else {
            return nil
        }
        el_source(editor, nil)
        guard el_is_editing(editor) != 0 else {
            el_end(editor)
            return nil
        }
        self.editor = editor
        self.history = history
        history_set_number(history, H_SETSIZE, Self.keptLines)
        history_set_number(history, H_SETUNIQUE, 1)
        if let historyFile { history_do(history, H_LOAD, historyFile) }
        el_set_history(editor, history)
        el_set_prompt(editor) { _ in LineEditor.prompt }
        el_set_number(editor, EL_SIGNAL, 1)
        el_bind(editor, "^I", "ed-insert")
        el_bind(editor, "^R", "em-inc-search-prev")
        // Keep canonical mode and echo off between prompts too. Otherwise the terminal truncates lines at 4,095 bytes,
        // and echoes input that is typed ahead.
        el_set_outside(editor, "-icanon")
        el_set_outside(editor, "-echo")
        el_set_number(editor, EL_PREP_TERM, 1)
    }

    /// Restores the terminal's settings. The editor must not be used afterwards.
    func close() {
        el_end(editor)
        history_end(history)
    }

    func next() async -> [UInt8]? {
        await withCheckedContinuation { continuation in
            queue.async { continuation.resume(returning: self.read()) }
        }
    }

    private func read() -> [UInt8]? {
        var count: Int32 = 0
        guard let text = el_gets(editor, &count), count > 0 else {
            try? screen.write("\n")
            return nil
        }
        if count > 1, count <= Self.maxKeptBytes {
            history_do(history, H_ENTER, text)
            if let historyFile { history_do(history, H_SAVE, historyFile) }
        }
        let line = UnsafeRawBufferPointer(start: text, count: Int(count))
        return Array(line.last == UInt8(ascii: "\n") ? line.dropLast() : line[...])
    }

    /// The path in SHARDKV_HISTORY, or else ~/.shardkv_history. It is nil if the history is not saved.
    private static var historyFile: String? {
        guard
            let path = getenv("SHARDKV_HISTORY").map({ String(cString: $0) })
                ?? getenv("HOME").map({ String(cString: $0) + "/.shardkv_history" })
        else { return nil }
        var status = stat()
        // Do not save to anything but a regular file. libedit changes the file's permissions, which must not happen to
        // a device such as /dev/null.
        let isThere = stat(path, &status) == 0
        return path.isEmpty || isThere && status.st_mode & S_IFMT != S_IFREG ? nil : path
    }
}

/// Saves the terminal's original settings.
private enum TerminalModes {
    private static nonisolated(unsafe) var original = termios()

    /// Installs handlers that restore the terminal before a signal kills the process.
    static func restoreOnSignals() {
        tcgetattr(STDIN_FILENO, &original)
        for number in [SIGINT, SIGTERM, SIGQUIT, SIGHUP] {
            signal(number) { number in
                tcsetattr(STDIN_FILENO, TCSANOW, &TerminalModes.original)
                signal(number, SIG_DFL)
                raise(number)
            }
        }
    }
}
