package import KVRedisKeys

/// A borrowed range of bytes.
package typealias Bytes = UnsafeRawBufferPointer

/// The records of one partition of a database, as the commands of one Run see them.
///
/// Reads see the Run's own writes, and do not see expired values. A keyspace copies the names and values that it is
/// given. The values that it returns stay valid until the Run ends, even after their keys are overwritten.
///
/// A Run is a batch of commands sent to a shard. A partition is a whole database or, if the database is sharded, one of
/// its hash slots.
package protocol Keyspace: AnyObject {
    /// The time of the whole Run, in milliseconds since 1970.
    var now: Int64 { get }
    /// The version that the Run's writes will get.
    var version: UInt64 { get }
    /// The size of the longest value that `set` accepts, in bytes. A longer one fails the whole Run.
    var maxValueBytes: Int { get }
    /// Whether the Run has written so much that it should end after the current command, unless it is atomic.
    var isFull: Bool { get }
    /// Whether EVAL stores its script here. It is false for a hash slot of a sharded database, which keeps each script
    /// once and not in every slot.
    var storesScripts: Bool { get }

    /// Why the caller may not use a key or a channel; nil if it may. Call it before reading or writing.
    func obstacle(to key: Bytes, writing: Bool) -> KeyObstacle?

    func find(_ name: Bytes, in space: RecordSpace) -> KeyspaceRecord?
    /// - Parameter expiresAt: later than `now`, in milliseconds since 1970; 0 means never.
    func set(_ name: Bytes, in space: RecordSpace, to value: Bytes, expiresAt: Int64)
    /// Changes the expiry of an existing record. The change is replicated without resending the value.
    func expire(_ name: Bytes, in space: RecordSpace, at expiresAt: Int64)
    /// Makes a key live at least until then, and longer by at most the slack of its database.
    /// - Returns: false if the key's expiry was good as it is, so that nothing is written.
    func renew(_ key: Bytes, until expiresAt: Int64) -> Bool
    func delete(_ name: Bytes, in space: RecordSpace)

    /// Says that the records with these names in `RecordSpace.tree`, all of one collection, will be needed soon.
    func prefetch(pages names: @autoclosure () -> [[UInt8]])
    /// Tells the node that a script of EVAL is still in use, so that it forgets others first.
    func noteUse(ofScript sha: Bytes)
    /// Tells the node that a script has exceeded a limit, so that an operator can learn of it.
    func noteFailure(of script: ScriptCall, at limit: ExceededLimit.Kind)
    /// The number that WATCH keeps of a key, and that EXEC sends back.
    func watchedVersion(of key: Bytes) -> UInt64
    /// Where the caller's messages on this channel may go.
    func scope(of channel: Bytes) -> MessageScope
    /// Fails the whole Run, as if it had used up its work budget.
    func exceedWorkLimit()
    /// How many subscriptions, at all nodes, would get a message on this channel.
    func subscriberCount(of channel: Bytes) -> Int
    /// Whether anybody subscribes to key events. Otherwise `note` does nothing.
    var wantsEvents: Bool { get }
    /// Records an event of a key that was just written. Subscribers hear of it after the Run's commit.
    func note(_ event: KeyEvent, of key: Bytes)
}

extension Keyspace {
    package var storesScripts: Bool { true }
    package func prefetch(pages names: @autoclosure () -> [[UInt8]]) {}
    package func noteUse(ofScript sha: Bytes) {}
    package func noteFailure(of script: ScriptCall, at limit: ExceededLimit.Kind) {}
    package var wantsEvents: Bool { false }

    package func renew(_ key: Bytes, until expiresAt: Int64) -> Bool {
        expire(key, in: .key, at: expiresAt)
        return true
    }

    package func watchedVersion(of key: Bytes) -> UInt64 { find(key, in: .key)?.version ?? 0 }
    package func scope(of channel: Bytes) -> MessageScope { .everywhere }
    package func exceedWorkLimit() {}
    package func subscriberCount(of channel: Bytes) -> Int { 0 }
    package func note(_ event: KeyEvent, of key: Bytes) {}
}

/// A value in a `Keyspace`.
package struct KeyspaceRecord {
    package var value: Bytes
    /// In milliseconds since 1970; 0 means never.
    package var expiresAt: Int64
    package var version: UInt64

    package init(value: Bytes, expiresAt: Int64, version: UInt64) {
        self.value = value
        self.expiresAt = expiresAt
        self.version = version
    }
}

/// Why a command may not use a key.
package enum KeyObstacle: UInt8, Sendable {
    /// The caller's token does not allow it: NOPERM.
    case denied
    /// The database is sharded, and the key belongs to another hash slot: CROSSSLOT.
    case otherSlot
    /// The key is longer than the cluster's limit.
    case tooLong
    /// The command writes, but its Run is read-only.
    case readOnly
}
