internal import KVCore

/// The input that a connection reads after a stall before it executes anything more.
///
/// A node refuses the writes of clients that have disconnected during a stall (rule S11 of
/// docs/internals/replication.md). A TLS `close_notify` shows only once it is read. And if a pipeline has filled the
/// socket's buffer, even a FIN arrives only after the node has read the rest.
///
/// A stall is a gap of 0.75 s between two runs of the node's timer, so an idle event loop does not count. The check
/// applies only to client connections that predate the end of the stall, and only until they are trusted again.
/// Connections between nodes are exempt.
struct ReadAhead: ~Copyable {
    /// By default, Linux buffers up to 4 MiB at the sender.
    static var maxBytes: Int { 8 << 20 }
    /// With this many bytes in the socket, more may be waiting on the client's machine.
    private static var longBytes: Int { 32 << 10 }
    /// How long the connection then waits for them.
    private static var durationMilliseconds: UInt64 { 300 }
    /// Bytes that have waited through a stall arrive within this time afterwards.
    private static var latestArrivalMilliseconds: UInt64 { 1000 }

    /// Whether the connection is only reading.
    private(set) var isActive = false
    /// Until when it waits for more bytes. Stalls that ended before this time have been dealt with.
    private(set) var end = MonotonicTime.zero
    /// The decrypted bytes, and the date of the oldest.
    private(set) var bytes = ByteQueue()
    private(set) var date = StopwatchTime.zero
    /// Whether the end of the stream follows `bytes`.
    private var hasEnd = false

    /// Whether `take` must be called instead of reading the socket.
    var hasInput: Bool { !bytes.isEmpty || hasEnd }

    /// Begins to read ahead if the socket has bytes that may have waited through the stall.
    mutating func begin(unreadBytes: Int, arrivedAt: MonotonicTime, stallEnd: MonotonicTime, now: MonotonicTime) {
        end = now
        guard unreadBytes > 0, arrivedAt < stallEnd + Self.latestArrivalMilliseconds else { return }
        isActive = true
        if unreadBytes >= Self.longBytes { end = now + Self.durationMilliseconds }
    }

    /// Keeps the result of a read. An empty one is the end of the stream.
    mutating func append(_ arrived: UnsafeRawBufferPointer, date: StopwatchTime) {
        if bytes.isEmpty { self.date = date }
        bytes.append(arrived)
        hasEnd = arrived.isEmpty
    }

    mutating func stop(now: MonotonicTime) {
        isActive = false
        end = now
    }

    /// Like `recv`, for the input that was kept.
    mutating func take(into room: UnsafeMutableRawBufferPointer) -> Int {
        if bytes.isEmpty { hasEnd = false }
        let count = min(room.count, bytes.count)
        room.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes.bytes[..<count]))
        bytes.consume(count)
        return count
    }

    mutating func discard() {
        isActive = false
        hasEnd = false
        bytes.clear()
    }
}
