import Dispatch
import Glibc
import KVStatus
import Synchronization

/// Queues log lines for a writer thread, so that logging never blocks the server.
///
/// A line is dropped and counted if the queue is full, or if its write fails. The count is logged as soon as writing
/// works again.
package final class LogQueue: TextOutputStream, Sendable {
    package static let standardError = LogQueue(descriptor: STDERR_FILENO)

    private struct State {
        /// The memory that the queued lines use.
        var bytes = 0
        var droppedCount = 0
        /// The part of `droppedCount` that has already been reported in the log.
        var toldCount = 0
    }

    /// The memory that a queued line needs in addition to its text.
    private static let overheadBytes = 128

    private let descriptor: Int32
    private let limitBytes: Int
    private let writer = DispatchQueue(label: "log")
    private let state = Mutex(State())

    init(descriptor: Int32, limitBytes: Int = 1 << 20) {
        self.descriptor = descriptor
        self.limitBytes = limitBytes
    }

    /// How many lines were dropped since the process started.
    var droppedCount: Int { state.withLock { $0.droppedCount } }

    /// Queues a line, which must end with a newline.
    package func write(_ line: String) {
        let bytes = line.utf8.count + Self.overheadBytes
        let fits = state.withLock { state in
            let fits = state.bytes + bytes <= limitBytes
            if fits { state.bytes += bytes } else { state.droppedCount += 1 }
            return fits
        }
        guard fits else { return }
        writer.async { [self] in
            let isWritten = send(line)
            let untold = state.withLock { state in
                state.bytes -= bytes
                if !isWritten { state.droppedCount += 1 }
                return isWritten && state.bytes == 0 ? state.droppedCount - state.toldCount : 0
            }
            if untold > 0, send("warning: \(untold) log lines were dropped, because standard error was blocked\n") {
                state.withLock { $0.toldCount += untold }
            }
        }
    }

    /// Waits a limited time for the queued lines to be written. Call it before the process exits.
    package func flush(withinSeconds seconds: Int = 2) {
        let done = DispatchSemaphore(value: 0)
        writer.async { done.signal() }
        _ = done.wait(timeout: .now() + .seconds(seconds))
    }

    /// Blocks until the text is written. False if the write failed.
    private func send(_ text: String) -> Bool {
        var rest = Array(text.withVisibleControls.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count >= 0 {
                rest = rest.dropFirst(count)
            } else if errno == EAGAIN {
                var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&waiting, 1, -1)
            } else if errno != EINTR {
                return false
            }
        }
        return true
    }
}
