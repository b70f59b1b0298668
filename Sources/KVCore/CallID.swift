/// Names a write, so that it takes effect once however often it is sent: `CallId` of kv.proto.
public struct CallID: Sendable, Hashable, BitwiseCopyable {
    /// A random number of the client; 0 = the write has no id.
    public var client: UInt64
    /// Counts the client's calls to one shard.
    public var number: UInt64
    /// The least number that the client may still send to that shard.
    public var firstOpen: UInt64
    /// When the call began, in milliseconds since 1970.
    public var began: UInt64
    /// Calls with the same lane follow each other, in whichever shard. 0 = it has none.
    public var lane: UInt64

    /// No id.
    @inlinable public static var none: CallID { CallID(client: 0, number: 0, firstOpen: 0, began: 0) }

    /// An id with these parts.
    @inlinable
    public init(client: UInt64, number: UInt64, firstOpen: UInt64, began: UInt64, lane: UInt64 = 0) {
        self.client = client
        self.number = number
        self.firstOpen = firstOpen
        self.began = began
        self.lane = lane
    }

    /// Whether it is no id.
    @inlinable public var isNone: Bool { client == 0 }
}
