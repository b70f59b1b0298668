/// Identifies a caller, which is a name of the access list, within one cluster. Clients neither send nor learn it.
public struct CallerID: Sendable, Hashable, BitwiseCopyable {
    /// The id as a number.
    public let rawValue: UInt64

    @inlinable
    init(rawValue: UInt64) { self.rawValue = rawValue }

    /// Makes the id of a name. It differs from `unrestricted` and `nodes`.
    package init(nameHash: UInt64) { rawValue = max(2, nameHash) }

    /// The caller of a request that needs no token.
    @inlinable public static var unrestricted: CallerID { CallerID(rawValue: 0) }
    /// The owner of the ids that nodes give to writes that have none.
    @inlinable public static var nodes: CallerID { CallerID(rawValue: 1) }

    /// Compares the numbers.
    @inlinable
    public static func == (left: CallerID, right: CallerID) -> Bool { left.rawValue == right.rawValue }

    /// Whether two attempts with the same call id can be the same call. A server without an ACL cannot tell its callers
    /// apart, so `unrestricted` matches all of them. A retry thus runs once even while a cluster introduces tokens.
    @inlinable
    public func matches(_ other: CallerID) -> Bool { self == other || self == .unrestricted || other == .unrestricted }
}
