/// A reading of the high-resolution clock that measures how long work takes. Only the difference of two readings has a
/// meaning.
@frozen public struct StopwatchTime: Comparable, Sendable, BitwiseCopyable {
    @usableFromInline let reading: UInt64

    /// Creates a reading from the nanoseconds since the clock's start.
    @inlinable public init(nanoseconds: UInt64) { reading = nanoseconds }

    /// Earlier than every reading.
    @inlinable public static var zero: Self { Self(nanoseconds: 0) }

    /// Whether two readings are the same.
    @inlinable public static func == (left: Self, right: Self) -> Bool { left.reading == right.reading }

    /// Whether `left` is earlier than `right`.
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.reading < right.reading }

    /// The reading that is `nanoseconds` later.
    @inlinable public func later(byNanoseconds nanoseconds: UInt64) -> Self { Self(nanoseconds: reading + nanoseconds) }

    /// The time from `start` to this reading; 0 if `start` is later.
    @inlinable public func nanoseconds(since start: Self) -> UInt64 { reading - min(reading, start.reading) }
}
