internal import CLinux
internal import Glibc

/// A set of sockets to wait for. Each event carries the token of its registration.
struct Epoll: Sendable {
    let descriptor: Int32

    /// No interest in reading or writing. Errors and hang-ups are still reported.
    static let none: UInt32 = 0
    /// Like `none`, but an error or a hang-up is reported only once.
    static let quiet = EPOLLONESHOT.rawValue
    static let readable = EPOLLIN.rawValue
    static let writable = EPOLLOUT.rawValue
    static let edgeTriggered = EPOLLET.rawValue
    /// The events for a failed or fully closed socket. They are reported even without being requested.
    static let broken = EPOLLERR.rawValue | EPOLLHUP.rawValue

    init() throws(ServerError) {
        descriptor = epoll_create1(Int32(EPOLL_CLOEXEC))
        if descriptor < 0 { throw ServerError(.system, "epoll: \(String(cString: strerror(errno)))") }
    }

    func close() { _ = Glibc.close(descriptor) }

    @discardableResult
    func add(_ socket: Int32, events: UInt32, token: UInt64) -> Bool {
        control(EPOLL_CTL_ADD, socket, events, token)
    }

    @discardableResult
    func modify(_ socket: Int32, events: UInt32, token: UInt64) -> Bool {
        control(EPOLL_CTL_MOD, socket, events, token)
    }

    func remove(_ socket: Int32) { _ = control(EPOLL_CTL_DEL, socket, 0, 0) }

    /// Waits for events, and returns their number. Returns 0 on a timeout, or if a signal interrupted the wait.
    func wait(_ events: UnsafeMutableBufferPointer<epoll_event>, timeoutMilliseconds: Int) -> Int {
        max(
            0,
            Int(
                linux_epoll_wait(
                    descriptor,
                    events.baseAddress,
                    Int32(events.count),
                    Int32(clamping: timeoutMilliseconds)
                )
            )
        )
    }

    private func control(_ operation: Int32, _ socket: Int32, _ events: UInt32, _ token: UInt64) -> Bool {
        var event = epoll_event()
        event.events = events
        event.data.u64 = token
        return epoll_ctl(descriptor, operation, socket, &event) == 0
    }
}
