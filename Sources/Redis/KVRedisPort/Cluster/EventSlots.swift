internal import KVMetadata
import KVRedisKeys
internal import KVWire

/// The slots whose key events one feed of the Cluster port reports. Subscribers at all masters so get each event once.
///
/// Suppose that n1 stops, and n2 takes its slots. The two learn of that at different times, and read the same event at
/// different times. So n2 reports the slots at once, and n1 goes on until it knows that n2 does, and has read the
/// events from before. An event may then come twice. Only a master that fails takes its unsent events with it.
struct EventSlots: Equatable {
    /// A node cuts no answer off before it has this many bytes of keys, counting `overheadBytes` for each. So a shorter
    /// answer shows that the feed has caught up.
    private static let backlogBytes = 16 << 10
    private static let overheadBytes = 128

    private var slots: SlotSet

    init(_ known: RedisMasters) { slots = SlotSet(ownIn: known) }

    /// Returns the changes of an answer that this master reports. Call it for every answer, also an empty one.
    mutating func select(_ changes: [WatchResponse.Change], of feed: Feed, _ known: RedisMasters)
        -> [WatchResponse.Change]
    {
        let own = SlotSet(ownIn: known)
        let reported = slots.union(own)
        let hasCaughtUp = changes.reduce(0) { $0 + Self.overheadBytes + $1.key.count } < Self.backlogBytes
        slots = known.isAgreed && hasCaughtUp ? own : reported
        return changes.filter { reported.contains(feed.subject(of: $0.key).hashSlot) }
    }
}
