/// Identifies a write, so that it takes effect once however often it is retried. It mirrors `CallId` in kv.proto.
public struct CallID: Sendable, Hashable, BitwiseCopyable {
    /// A random number that identifies the client, or 0 if the write has no id.
    public var client: UInt64
    /// The call's sequence number among the client's calls to one shard.
    public var number: UInt64
    /// The lowest call number that the client may still send to the shard. The shard can forget earlier calls.
    public var firstOpen: UInt64
    /// When the call began, in milliseconds since 1970.
    public var began: UInt64
    /// Identifies a sequence of calls, to any shards, that never overlap in time. It is 0 if the call is in no
    /// sequence.
    public var lane: UInt64
    /// The caller to which the id belongs. It is not part of a request: the node that executes the write sets it.
    public var owner: CallerID

    /// The placeholder for a write without an id.
    @inlinable public static var none: CallID { CallID(client: 0, number: 0, firstOpen: 0, began: 0) }

    /// Creates an id from its fields.
    @inlinable
    public init(client: UInt64, number: UInt64, firstOpen: UInt64, began: UInt64, lane: UInt64 = 0) {
        self.client = client
        self.number = number
        self.firstOpen = firstOpen
        self.began = began
        self.lane = lane
        owner = .unrestricted
    }

    /// Whether this is the placeholder for a write without an id.
    @inlinable public var isNone: Bool { client == 0 }
}

extension CallID {
    /// Converts a `request_id` of kv.proto. Each request id acts as a separate client that makes a single call.
    /// - Parameter text: a NUL-terminated string. The result is nil unless it has 32 hexadecimal digits, bare or
    ///   grouped as in a UUID.
    package init?(requestID text: UnsafePointer<CChar>) {
        var id = UInt128(0)
        var digitCount = 0
        var next = text
        while next.pointee != 0, digitCount < 32 {
            let character = UInt8(truncatingIfNeeded: next.pointee)
            let decimal = character &- UInt8(ascii: "0")
            let letter = (character | 0x20) &- UInt8(ascii: "a")
            if decimal < 10 || letter < 6 {
                id = id << 4 | UInt128(decimal < 10 ? decimal : letter + 10)
                digitCount += 1
            } else if character != UInt8(ascii: "-") || next - text > 23 {
                return nil
            }
            next += 1
        }
        guard digitCount == 32, next.pointee == 0 else { return nil }
        let high = UInt64(id >> 64)
        let low = UInt64(truncatingIfNeeded: id)
        // Some UUID generators vary only one half of the id, so derive the client number from both halves.
        self.init(client: max(1, low ^ high &* 0x9E37_79B9_7F4A_7C15), number: high, firstOpen: 0, began: high >> 16)
    }
}
