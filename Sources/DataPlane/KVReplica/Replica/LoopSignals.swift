/// Tracks which event loops must be notified about a shard. In each mask, a loop's bit is its index modulo 64. The
/// first loop is the sender, which replicates the shard's writes.
package struct LoopSignals {
    static var sender: UInt64 { 1 }

    /// The loops that hold back responses for the shard, and must be notified when more writes are committed or
    /// flushed.
    var waiting: UInt64 = 0
    private var due: UInt64 = 0
    /// The loops that have been notified, but have not looked at the shard yet.
    private var told: UInt64 = 0

    package static func bit(ofLoop index: Int) -> UInt64 { 1 << UInt64(index % 64) }

    mutating func notifySender() { due |= Self.sender }
    mutating func notifyWaiting() { due |= exchange(&waiting, with: 0) }
    mutating func noteLook(by bit: UInt64) { told &= ~bit }

    /// Returns the loops that the caller must notify after releasing the shard's lock.
    mutating func takeDue() -> UInt64 {
        let new = exchange(&due, with: 0) & ~told
        told |= new
        return new
    }
}
