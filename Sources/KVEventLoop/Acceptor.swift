internal import CLinux
internal import Glibc
internal import KVCore
internal import KVWire
internal import Logging
internal import Synchronization

/// Takes new connections and hands them out to the loops in turn. Owned by the first loop.
struct Acceptor {
    let listeners: [Listener]
    private let loops: [LoopMailbox]
    private var nextLoop = 0
    private var lastNumber: UInt64 = 0
    /// When accepting resumes after a shortage of files or memory, on the monotonic clock. Nil = it is not paused.
    private(set) var resumesAt: LoopTime?

    /// No further warning about the shortage is logged before this time.
    private var nextWarning = LoopTime.zero

    /// How many connections it takes at once, before the loop looks at those that it has.
    static let burst = 64
    private static let pauseMilliseconds: UInt64 = 200
    private static let warningMilliseconds: UInt64 = 60_000

    init(listeners: [Listener], loops: [LoopMailbox]) {
        self.listeners = listeners
        self.loops = loops
    }

    func open(on epoll: Epoll) {
        for (index, listener) in listeners.enumerated() {
            epoll.add(listener.socket, events: Epoll.readable, token: LoopMailbox.firstListenerToken + UInt64(index))
        }
    }

    func close() { for listener in listeners { _ = Glibc.close(listener.socket) } }

    enum Outcome {
        /// A client; its socket does not block.
        case connection(Int32)
        case nobodyWaits
        /// The system is out of files or memory.
        case exhausted(errno: Int32)
    }

    func accept(at index: Int) -> Outcome {
        let listener = listeners[index]
        let flags = Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        while true {
            let socket = linux_accept4(listener.socket, flags)
            if socket >= 0 { return .connection(socket) }
            switch errno {
            case EMFILE, ENFILE, ENOMEM, ENOBUFS: return .exhausted(errno: errno)
            case EAGAIN: return .nobodyWaits
            // These errors concern one client only, so accept the next one.
            case ECONNABORTED, EINTR, EPROTO, ENETDOWN, ENETUNREACH, EHOSTUNREACH, ENOPROTOOPT, EOPNOTSUPP, EPERM:
                continue
            default: return .exhausted(errno: errno)
            }
        }
    }

    /// A number that no connection of this server had.
    mutating func makeNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    mutating func pickLoop() -> LoopMailbox {
        defer { nextLoop = (nextLoop + 1) % loops.count }
        return loops[nextLoop]
    }

    /// Pauses accepting, because a failing `accept` would make the loop spin. Returns whether the pause is new.
    mutating func pause(at now: LoopTime, on epoll: Epoll) -> Bool {
        for listener in listeners { epoll.remove(listener.socket) }
        resumesAt = now + Self.pauseMilliseconds
        return isWorthWarning(at: now)
    }

    /// Limits the rate of warnings.
    mutating func isWorthWarning(at now: LoopTime) -> Bool {
        if now < nextWarning { return false }
        nextWarning = now + Self.warningMilliseconds
        return true
    }

    mutating func resumeIfDue(at now: LoopTime, on epoll: Epoll) {
        guard let due = resumesAt, due <= now else { return }
        resumesAt = nil
        open(on: epoll)
    }
}
