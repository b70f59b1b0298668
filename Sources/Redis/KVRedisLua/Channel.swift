import Glibc
import KVCore
import KVRedisCommands
import KVWire

/// One end of the pair of pipes between a server and a script worker. The two processes take turns to send one message
/// each.
final class Channel {
    let maxMessageBytes: Int
    /// The time after which the server's reads and writes fail with `timedOut`. It is nil in the worker, whose pipes
    /// block.
    var deadline: StopwatchTime?

    private let input: Int32
    private let output: Int32
    /// The last message, in either direction.
    private let buffer = OutputBuffer(capacity: 32 << 10)

    /// Takes ownership of the descriptors.
    init(input: Int32, output: Int32, maxMessageBytes: Int) {
        self.input = input
        self.output = output
        self.maxMessageBytes = maxMessageBytes
    }

    deinit {
        close(input)
        close(output)
    }

    /// Frees the last message, which invalidates its fields.
    func clear() { buffer.clear() }

    /// Replaces the last message with a new one, which `exchange` sends.
    @discardableResult
    func begin(_ kind: MessageKind) -> MessageWriter {
        clear()
        let message = MessageWriter(output: buffer)
        message.add(0)
        message.add(kind.rawValue)
        return message
    }

    /// Sends the message, and waits for the next one.
    func exchange() throws(ExchangeFailure) -> MessageReader {
        guard buffer.count <= maxMessageBytes else { throw .tooLarge }
        buffer.base.storeBytes(of: buffer.count, as: Int.self)
        var sent = 0
        while true {
            let count = write(output, buffer.base + sent, buffer.count - sent)
            guard count > 0 || errno == EAGAIN || errno == EINTR else { throw sent == 0 ? .absent : .exited }
            sent += max(0, count)
            if sent == buffer.count { return try receive() }
            try wait(for: POLLOUT, on: output)
        }
    }

    func receive() throws(ExchangeFailure) -> MessageReader {
        clear()
        // Try the first read without polling. On a shared core the worker often runs as soon as it is woken, so its
        // reply may already be in the pipe.
        var length = 8
        var isFirstRead = true
        while buffer.count < length {
            try wait(for: POLLIN, on: input, polls: !Swift.exchange(&isFirstRead, with: false))
            let room = max(length - buffer.count, 16 << 10)
            let count = read(input, buffer.reserve(room), room)
            guard count > 0 || count < 0 && (errno == EAGAIN || errno == EINTR) else { throw .exited }
            buffer.commit(max(0, count))
            if buffer.count >= 8 { length = buffer.base.load(as: Int.self) }
            guard length <= maxMessageBytes else { throw .tooLarge }
        }
        guard buffer.count == length else { throw .violation }
        return MessageReader(buffer.bytes.part(8..<length))
    }

    private func wait(for event: Int32, on descriptor: Int32, polls: Bool = true) throws(ExchangeFailure) {
        guard let deadline else { return }
        let nanoseconds = deadline.nanoseconds(since: StopwatchTime(of: CLOCK_MONOTONIC))
        guard nanoseconds > 0 else { throw .timedOut }
        guard polls else { return }
        var request = pollfd(fd: descriptor, events: Int16(event), revents: 0)
        poll(&request, 1, Int32(nanoseconds / 1_000_000) + 1)
    }
}

extension StopwatchTime {
    init(of clock: clockid_t) {
        var time = timespec()
        clock_gettime(clock, &time)
        self.init(nanoseconds: UInt64(time.tv_sec * 1_000_000_000 + time.tv_nsec))
    }
}
