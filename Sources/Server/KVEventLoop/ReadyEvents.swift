internal import CLinux
internal import Glibc

/// The events that one `epoll_wait` returned. The loop may need several iterations to handle them all.
struct ReadyEvents: ~Copyable {
    private let buffer = UnsafeMutableBufferPointer<epoll_event>.allocate(capacity: 256)
    private(set) var count = 0

    deinit { buffer.deallocate() }

    subscript(index: Int) -> epoll_event { buffer[index] }

    mutating func wait(on epoll: Epoll, timeoutMilliseconds: Int) {
        count = epoll.wait(buffer, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// Turns the events of a connection that is about to be freed into harmless wake-ups.
    mutating func discard(of connection: Connection.Pointer) {
        let token = UInt64(UInt(bitPattern: connection))
        // With ThreadSanitizer, Swift 6.3 crashes on a write through the property itself.
        let buffer = buffer
        for index in 0..<count where buffer[index].data.u64 == token {
            buffer[index].data.u64 = LoopMailbox.wakeupToken
        }
    }
}
