/// One request for a lock. Only a custom ``KeyValueStore`` needs this type; applications call `withLock`.
public struct LockClaim: Hashable, Sendable {
    /// The result of a claim.
    public enum Outcome: Hashable, Sendable {
        /// The caller holds the lock. The fencing token is the version of the lock's key.
        case granted(token: Entry.Version)
        /// Another owner had the lock for the whole wait. The ticket keeps the caller's place in the queue.
        case refused(owner: [UInt8], ticket: UInt64)
    }

    /// The lock's key.
    public let key: [UInt8]
    /// The value that identifies the owner. It must be non-empty and unique to the caller.
    public let owner: [UInt8]
    /// The lock's time to live, counted from the moment at which it is granted.
    public let ttl: Duration
    /// How long to wait for the lock: 0 to 10 s.
    public let wait: Duration
    /// The queue ticket from the caller's previous refusal, or 0 at first. The oldest ticket gets the lock first.
    public let ticket: UInt64

    /// Creates a claim.
    package init(key: [UInt8], owner: [UInt8], ttl: Duration, wait: Duration, ticket: UInt64) {
        self.key = key
        self.owner = owner
        self.ttl = ttl
        self.wait = wait
        self.ticket = ticket
    }
}
