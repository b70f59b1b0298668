/// Makes versions, no two of them equal: a hybrid logical clock and its writer's number.
///
/// A stamp is above the clock, above the one before it, and above the record that it replaces. But a clock that is far
/// ahead must not take all others along, key by key: tombstones would stay for as long, and once the year 2200 is
/// reached, no key could be written any more. So a time that is too far ahead counts for one stamp only. That one gets
/// a writer's number of its own, because a later stamp may come to the same time.
public struct VersionStamper: Sendable {
    /// How far ahead of the clock others are followed, in milliseconds. More than what a shard that has lost its
    /// records asks for.
    public static let followedMilliseconds: UInt64 = 3_600_000

    private var writer: UInt64
    private var writerCount: UInt64 = 0
    private var last: UInt64 = 0

    /// - Parameter writer: a random number, another one for each stamper.
    public init(writer: UInt64) { self.writer = writer }

    /// Of the last stamp that was not too far ahead.
    public var lastMilliseconds: UInt64 { last >> 16 }

    /// - Parameters:
    ///   - now: milliseconds since 1970.
    ///   - current: what the write replaces, as far as it is known.
    ///   - isConditional: see `Version.isConditional`.
    public mutating func stamp(now: UInt64, above current: Version, isConditional: Bool) -> Version {
        let farthest = (now + Self.followedMilliseconds) << 16
        if last > farthest {
            // The clock was set back.
            last = 0
            writer = anotherWriter()
        }
        if current.time > farthest {
            let time = current.time == .max ? .max : current.time + 1
            return Version(time: time, writer: Version.writer(anotherWriter(), isConditional: isConditional))
        }
        last = max(now << 16, last + 1, current.time + 1)
        return Version(time: last, writer: Version.writer(writer, isConditional: isConditional))
    }

    private mutating func anotherWriter() -> UInt64 {
        writerCount += 1
        return Self.mixed(writer &+ writerCount)
    }

    /// The number of a process' writer, unlike those of its other ones and of processes with a number close to its.
    public static func writer(_ index: Int, of process: UInt64) -> UInt64 { mixed(mixed(process) &+ UInt64(index)) }

    /// Spreads numbers that are close to each other over all 64 bits.
    private static func mixed(_ number: UInt64) -> UInt64 {
        var word = number &* 0x9E37_79B9_7F4A_7C15
        word = (word ^ (word >> 32)) &* 0xD6E8_FEB8_6659_FD93
        return word ^ (word >> 32)
    }
}
