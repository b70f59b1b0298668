/// Decides whether new content of a shard map file is accepted. It does no I/O; `ShardMapFile` reads the file.
///
/// The last valid map stays in force until another valid one follows. An invalid file, whether mistyped or caught
/// half-written, is reported once, and the error clears as soon as the file is valid again.
package struct ShardMapReloader: Sendable {
    package enum Event: Sendable, Equatable {
        case unchanged
        case changed(ShardMap, epoch: UInt64)
        /// After an invalid version, the file again contains the map that is in force.
        case restored
        case refused(ShardMapError)
    }

    /// The map in force, or nil before the first valid one.
    package private(set) var map: ShardMap?
    /// The epoch (version number) of the map in force, or 0 before the first map.
    package private(set) var epoch: UInt64 = 0

    /// The result of the last read. Unchanged content is neither parsed nor reported again.
    private var seen: Result<[UInt8], ShardMapError>?
    /// Whether the most recent content was rejected.
    private var hasRefused = false

    package init() {}

    /// - Parameters:
    ///   - content: the file's bytes, or why they could not be read.
    ///   - modifiedAtMilliseconds: the file's modification time, milliseconds since 1970.
    ///   - now: milliseconds since 1970.
    package mutating func observe(
        content: Result<[UInt8], ShardMapError>,
        modifiedAtMilliseconds: UInt64,
        now: UInt64
    ) -> Event {
        if content == seen { return .unchanged }
        seen = content
        do throws(ShardMapError) {
            let next = try ShardMap(json: content.get())
            let event = try follow(next, modifiedAtMilliseconds: modifiedAtMilliseconds, now: now)
            defer { hasRefused = false }
            return event == .unchanged && hasRefused ? .restored : event
        } catch {
            hasRefused = true
            return .refused(error)
        }
    }

    private mutating func follow(
        _ next: ShardMap,
        modifiedAtMilliseconds: UInt64,
        now: UInt64
    ) throws(ShardMapError) -> Event {
        let isSame = map.map { next.hasSameContent(as: $0) } ?? false
        if isSame && (next.epoch ?? epoch) == epoch {
            map = next
            return .unchanged
        }
        let number = MapEpoch.number(
            declared: next.epoch,
            modifiedAtMilliseconds: modifiedAtMilliseconds,
            current: map == nil ? nil : epoch,
            now: now
        )
        if let map {
            var faults = ShardMap.checkSuccession(of: map, by: next)
            // Check the epoch here too, because it may come from the file's modification time, which `checkSuccession`
            // does not see.
            if number <= epoch && !faults.contains(where: { $0.place == "epoch" }) {
                faults.append(ShardMap.epochFault(number, inForce: epoch))
            }
            if !faults.isEmpty { throw ShardMapError(faults: faults) }
        }
        map = next
        epoch = number
        return .changed(next, epoch: number)
    }

    /// Forgets the last map, for a caller that could not put it into force. The next map is then not checked against
    /// it.
    package mutating func forgetMap() { map = nil }
}
