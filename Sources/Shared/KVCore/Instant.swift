public import Synchronization

/// A reading of one clock, in milliseconds. Each clock has its own type, so the compiler refuses code that mixes two
/// clocks. A duration is a plain number of milliseconds.
public protocol Instant: Comparable, Sendable {
    /// The raw clock reading, for storage and wire formats.
    var milliseconds: UInt64 { get }

    /// Wraps a raw reading of this clock.
    init(milliseconds: UInt64)
}

extension Instant {
    /// Earlier than every reading.
    @inlinable public static var zero: Self { Self(milliseconds: 0) }

    /// Later than every reading.
    @inlinable public static var max: Self { Self(milliseconds: .max) }

    /// Whether two instants are the same.
    @inlinable public static func == (left: Self, right: Self) -> Bool { left.milliseconds == right.milliseconds }

    /// Whether `left` is earlier than `right`.
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.milliseconds < right.milliseconds }

    /// The instant that is `milliseconds` later.
    @inlinable public static func + (instant: Self, milliseconds: UInt64) -> Self {
        Self(milliseconds: instant.milliseconds + milliseconds)
    }

    /// Moves an instant forward.
    @inlinable public static func += (instant: inout Self, milliseconds: UInt64) { instant = instant + milliseconds }

    /// The instant that is `duration` milliseconds earlier, or `zero`.
    @inlinable public func earlier(by duration: UInt64) -> Self {
        Self(milliseconds: milliseconds - Swift.min(milliseconds, duration))
    }

    /// The time from `start` to this instant; 0 if `start` is later.
    @inlinable public func milliseconds(since start: Self) -> UInt64 {
        milliseconds - Swift.min(milliseconds, start.milliseconds)
    }
}

/// A reading of a server's monotonic clock, which is never adjusted. Leases, timeouts and the deadlines in memory use
/// it. It has a meaning only in the process that read it.
@frozen public struct MonotonicTime: Instant, BitwiseCopyable {
    /// The raw clock reading, for storage and wire formats.
    public let milliseconds: UInt64

    /// Wraps a raw reading of the monotonic clock.
    @inlinable public init(milliseconds: UInt64) { self.milliseconds = milliseconds }
}

extension MonotonicTime: AtomicRepresentable {
    /// An instant is stored atomically as its `UInt64` reading.
    public typealias AtomicRepresentation = UInt64.AtomicRepresentation

    /// Converts an instant for an `Atomic`.
    @inlinable public static func encodeAtomicRepresentation(_ value: consuming Self) -> AtomicRepresentation {
        UInt64.encodeAtomicRepresentation(value.milliseconds)
    }

    /// Converts the contents of an `Atomic` back.
    @inlinable public static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> Self {
        Self(milliseconds: UInt64.decodeAtomicRepresentation(storage))
    }
}

/// A reading of a machine's wall clock, which may be wrong and may jump. Call ids and the deadlines on a disk use it.
@frozen public struct WallTime: Instant, BitwiseCopyable {
    /// Milliseconds since 1970.
    public let milliseconds: UInt64

    /// Creates an instant from milliseconds since 1970.
    @inlinable public init(milliseconds: UInt64) { self.milliseconds = milliseconds }
}
