import KVCore
import KVMetadata
import KVReplica

/// Converts between the time at which a caller first asked for a lock, in microseconds, and the ticket that proves it.
///
/// A ticket has the low 40 bits of the time, which cover six days in each direction, and a signature of 24 bits. So it
/// is valid at every node, but only for its caller and its lock. An unrestricted caller's ticket is the plain time.
struct LockTickets {
    private static var signatureBits: UInt64 { 24 }

    let secret: ClusterSecret
    let caller: CallerID
    let key: [UInt8]

    func ticket(for time: UInt64) -> UInt64 {
        if caller == .unrestricted { return time }
        var signed = key
        signed.append(bytesOf: caller.rawValue.littleEndian)
        signed.append(bytesOf: time.littleEndian)
        return time << Self.signatureBits | secret.number(for: "ticket", signed) >> (64 - Self.signatureBits)
    }

    /// Returns nil unless the ticket was issued to this caller for this lock.
    func time(of ticket: UInt64, wall: WallTime) -> UInt64? {
        if ticket == 0 { return nil }
        if caller == .unrestricted { return ticket }
        let now = wall.milliseconds &* 1000
        let offset = Int64(bitPattern: ticket &- now << Self.signatureBits) >> Self.signatureBits
        let time = now &+ UInt64(bitPattern: offset)
        return self.ticket(for: time) == ticket ? time : nil
    }
}

extension Node {
    /// Returns a Lock's ticket and the time that it stands for. A missing or invalid ticket is replaced by a new one.
    func lockTicket(_ given: UInt64, for key: [UInt8], of caller: Caller) -> (ticket: UInt64, time: UInt64) {
        let tickets = LockTickets(secret: context.secret, caller: caller.id, key: key)
        let wall = clock.wall
        if let time = tickets.time(of: given, wall: wall) { return (given, time) }
        let time = lockQueues.nextTicket(wall: wall)
        return (tickets.ticket(for: time), time)
    }
}
