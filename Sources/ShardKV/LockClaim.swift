/// One request for a lock; for stores of your own. Programs call `withLock`.
public struct LockClaim: Hashable, Sendable {
    /// What became of a claim.
    public enum Outcome: Hashable, Sendable {
        /// The key's value is the owner now, with this version.
        case granted(token: Entry.Version)
        /// Another owner had the lock for the whole wait. The ticket keeps the caller's place in the queue.
        case refused(owner: [UInt8], ticket: UInt64)
    }

    /// The lock's key.
    public let key: [UInt8]
    /// Not empty, and different for each caller.
    public let owner: [UInt8]
    /// Counts from the moment at which the caller gets the lock.
    public let ttl: Duration
    /// How long to wait for the lock: 0 to 10 s.
    public let wait: Duration
    /// That of the caller's last outcome; 0 = it has none. The least ticket gets the lock first.
    public let ticket: UInt64

    /// A claim with these parts.
    package init(key: [UInt8], owner: [UInt8], ttl: Duration, wait: Duration, ticket: UInt64) {
        (self.key, self.owner, self.ttl, self.wait, self.ticket) = (key, owner, ttl, wait, ticket)
    }
}
