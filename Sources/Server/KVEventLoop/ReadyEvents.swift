internal import CLinux
internal import Glibc

/// The events that one `epoll_wait` returned.
struct ReadyEvents: ~Copyable {
    /// The room for the events of listeners and of dialled connections.
    private static let spareCount = 256

    private var buffer = UnsafeMutableBufferPointer<epoll_event>.allocate(capacity: 2 * spareCount)
    private(set) var count = 0

    deinit { buffer.deallocate() }

    subscript(index: Int) -> epoll_event { buffer[index] }

    /// Waits for events. There is room for those of all connections, so that none waits unseen behind others.
    mutating func wait(on epoll: Epoll, connectionCount: Int, timeoutMilliseconds: Int) {
        if connectionCount + Self.spareCount > buffer.count {
            buffer.deallocate()
            buffer = .allocate(capacity: 2 * (connectionCount + Self.spareCount))
        }
        count = epoll.wait(buffer, timeoutMilliseconds: timeoutMilliseconds)
    }

    mutating func removeAll() { count = 0 }
}
