internal import CLinux
internal import Glibc
internal import KVServer
internal import KVWire
internal import Synchronization

/// What other threads reach of a loop: late answers, and an alarm.
final class Mailbox: Sendable, LateAnswers {
    private let alarm: Int32
    private let answers = Mutex<[LateAnswer]>([])

    init(on epoll: Epoll, token: UInt64) throws(ServerError) {
        alarm = eventfd(0, Int32(EFD_NONBLOCK) | Int32(EFD_CLOEXEC))
        if alarm < 0 { throw ServerError(.system, "eventfd: \(String(cString: strerror(errno)))") }
        epoll.add(alarm, events: Epoll.readable, token: token)
    }

    deinit { close(alarm) }

    /// Makes the loop begin a pass now.
    func wake() {
        var one: UInt64 = 1
        _ = write(alarm, &one, MemoryLayout<UInt64>.size)
    }

    func silence() {
        var count: UInt64 = 0
        _ = read(alarm, &count, MemoryLayout<UInt64>.size)
    }

    /// The loop is woken for the first of several.
    func send(_ answer: LateAnswer) {
        let isFirst = answers.withLock { answers in
            defer { answers.append(answer) }
            return answers.isEmpty
        }
        if isFirst { wake() }
    }

    func take() -> [LateAnswer] {
        answers.withLock { answers in
            defer { answers = [] }
            return answers
        }
    }
}
