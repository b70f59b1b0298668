/// The position of a write in its shard's history. It grows with each write of a key, so it can serve as a fencing
/// token.
///
/// The upper 36 bits hold the number of the shard's view, which grows whenever the shard's replicas change. The lower
/// 28 bits count the entries (writes) within that view.
public struct Version: Sendable, Hashable, Comparable, RawRepresentable, CustomStringConvertible, BitwiseCopyable {
    /// The version as the plain integer that travels in messages.
    public var rawValue: UInt64

    /// No version. It is below every real one.
    @inlinable public static var none: Version { Version(rawValue: 0) }

    /// The greatest `count`.
    @inlinable public static var maxCount: UInt32 { 1 << 28 - 1 }

    /// Creates a version from its integer form.
    @inlinable
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// Creates the version of entry number `count` in a view. `view` must be below 2^36, and `count` at most
    /// `maxCount`.
    @inlinable
    public init(view: UInt64, count: UInt32) { rawValue = view << 28 | UInt64(count) }

    /// The number of the view whose primary assigned this version.
    @inlinable public var view: UInt64 { rawValue >> 28 }

    /// The position of the entry within its view, starting at 1.
    @inlinable public var count: UInt32 { UInt32(truncatingIfNeeded: rawValue) & Self.maxCount }

    /// Whether this is `Version.none`, the placeholder for a missing version.
    @inlinable public var isNone: Bool { rawValue == 0 }

    /// The integer in decimal digits.
    public var description: String { String(rawValue) }

    /// Compares the integers.
    @inlinable
    public static func == (left: Version, right: Version) -> Bool { left.rawValue == right.rawValue }

    /// An earlier write has the lesser version.
    @inlinable
    public static func < (left: Version, right: Version) -> Bool { left.rawValue < right.rawValue }
}
