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

extension CallID {
    /// The call that a `request_id` of kv.proto names: a client of its own, with this one call.
    /// - Parameter text: NUL-terminated. Nil unless it has 32 hexadecimal digits, bare or grouped as in a UUID.
    package init?(requestID text: UnsafePointer<CChar>) {
        var (id, digitCount, next) = (UInt128(0), 0, text)
        while next.pointee != 0, digitCount < 32 {
            let character = UInt8(truncatingIfNeeded: next.pointee)
            let (decimal, letter) = (character &- UInt8(ascii: "0"), (character | 0x20) &- UInt8(ascii: "a"))
            if decimal < 10 || letter < 6 {
                (id, digitCount) = (id << 4 | UInt128(decimal < 10 ? decimal : letter + 10), digitCount + 1)
            } else if character != UInt8(ascii: "-") || next - text > 23 {
                return nil
            }
            next += 1
        }
        guard digitCount == 32, next.pointee == 0 else { return nil }
        let (high, low) = (UInt64(id >> 64), UInt64(truncatingIfNeeded: id))
        // Some generators count in one half of the id, so the client depends on both.
        self.init(client: max(1, low ^ high &* 0x9E37_79B9_7F4A_7C15), number: high, firstOpen: 0, began: high >> 16)
    }
}
