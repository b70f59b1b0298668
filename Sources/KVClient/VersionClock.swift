package import KVCore
internal import Synchronization

/// Stamps the writes of a client, from any thread.
///
/// A stamp that is too low costs its writer another round trip, one that is too high costs the others the same. So
/// clocks that differ do no harm, and nobody's clock needs to be right.
package final class VersionClock: Sendable {
    /// Stamps of the year 2200 and later are refused by all: a clock that is so far ahead is broken.
    package static let endMilliseconds: UInt64 = 7_258_118_400_000

    private let stamper: Mutex<VersionStamper>

    /// - Parameter writer: tells this clock's stamps from all others; random.
    package init(writer: UInt64) { stamper = Mutex(VersionStamper(writer: writer)) }

    /// - Parameters:
    ///   - version: the stamp is above it, unless it is of the year 2200 or later.
    ///   - wallMilliseconds: since 1970.
    ///   - isConditional: the write has a condition; see `Version.isConditional`.
    package func stamp(above version: Version = .none, wallMilliseconds: UInt64, isConditional: Bool) -> Version {
        stamper.withLock { stamper in
            stamper.stamp(
                now: wallMilliseconds < Self.endMilliseconds ? wallMilliseconds : stamper.lastMilliseconds,
                above: version.milliseconds < Self.endMilliseconds ? version : .none,
                isConditional: isConditional
            )
        }
    }
}
