internal import CLinux
internal import Glibc
internal import KVCore
internal import KVMetadata
internal import KVServerProtocol

/// A turn after a stall, in which a connection only fills its `ReadAhead`, and executes nothing.
enum ReadAheadTurn {
    /// Uses the connection's turn for its `ReadAhead`, if that is due. Returns whether it has done so.
    ///
    /// If memory runs out, connections are evicted as usual. Executing their input instead could make a late write.
    @inline(never)
    static func take(
        _ connection: Connection.Pointer,
        stallEnd: MonotonicTime,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) -> Bool {
        // A client without a token may use little memory. Its requests need another turn once it has presented one.
        if connection.pointee.isAnonymous, AdmissionControl.staysAnonymous(connection, &sockets, handler) {
            return false
        }
        let now = sockets.clock.now
        if stallEnd > connection.pointee.readAhead.end { begin(connection, stallEnd: stallEnd, now: now, &sockets) }
        guard connection.pointee.readAhead.isActive else { return false }
        read(connection, now: now, &sockets, handler)
        return true
    }

    private static func begin(
        _ connection: Connection.Pointer,
        stallEnd: MonotonicTime,
        now: MonotonicTime,
        _ sockets: inout ClientSockets
    ) {
        let mayBeNode = connection.pointee.isOfNode || connection.pointee.admission.hasNodeMark == true
        let isExempt = mayBeNode || connection.pointee.phase != .open
        if !isExempt { sockets.checkUnread(of: connection) }
        let age = connection.pointee.unread.since.map { SteadyClock.stopwatch.nanoseconds(since: $0) / 1_000_000 } ?? 0
        let count = isExempt ? 0 : Int(linux_unread_bytes(connection.pointee.socket))
        let arrivedAt = now.earlier(by: age)
        connection.pointee.readAhead.begin(unreadBytes: count, arrivedAt: arrivedAt, stallEnd: stallEnd, now: now)
    }

    private static func read(
        _ connection: Connection.Pointer,
        now: MonotonicTime,
        _ sockets: inout ClientSockets,
        _ handler: some RequestHandler
    ) {
        let room = sockets.readBuffer
        let (count, date) = sockets.readSocket(connection, into: room, handler: handler)
        let isBroken = count < 0 && !ClientSockets.isTemporary(errno)
        // A TLS error has ended the connection already.
        guard connection.pointee.phase == .open else { return }
        if isBroken { return sockets.close(connection) }
        if count >= 0 { connection.pointee.readAhead.append(.init(rebasing: room[..<count]), date: date) }
        guard sockets.chargeMemory(of: connection) else { return Eviction.evict(connection, &sockets) }
        let expectsMore = now < connection.pointee.readAhead.end || count > 0 && connection.pointee.hasUnread
        let isFull = connection.pointee.readAhead.bytes.count >= ReadAhead.maxBytes
        if !expectsMore || isFull || connection.pointee.probe.isClosed { connection.pointee.readAhead.stop(now: now) }
        sockets.rearm(connection)
    }
}
