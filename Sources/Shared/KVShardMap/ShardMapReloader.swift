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
    private var lastContent: Result<[UInt8], ShardMapError>?
    /// Whether the most recent content was rejected.
    private var wasLastContentRefused = false

    package init() {}

    /// Processes the result of reading the file, and adopts the map if it is a valid successor of the current one.
    /// - Parameters:
    ///   - content: the file's bytes, or why they could not be read.
    ///   - modifiedAtMilliseconds: the file's modification time, in milliseconds since 1970.
    ///   - now: the current time, in milliseconds since 1970.
    package mutating func observe(
        content: Result<[UInt8], ShardMapError>,
        modifiedAtMilliseconds: UInt64,
        now: UInt64
    ) -> Event {
        if content == lastContent { return .unchanged }
        lastContent = content
        do throws(ShardMapError) {
            let newMap = try ShardMap(json: content.get())
            let event = try adopt(newMap, modifiedAtMilliseconds: modifiedAtMilliseconds, now: now)
            let isRestored = event == .unchanged && wasLastContentRefused
            wasLastContentRefused = false
            return isRestored ? .restored : event
        } catch {
            wasLastContentRefused = true
            return .refused(error)
        }
    }

    /// Makes `newMap` the current map.
    /// - Throws: if `newMap` may not replace the current map, for example because the epoch does not increase.
    private mutating func adopt(
        _ newMap: ShardMap,
        modifiedAtMilliseconds: UInt64,
        now: UInt64
    ) throws(ShardMapError) -> Event {
        let hasSameContent = map.map { newMap.hasSameContent(as: $0) } ?? false
        let keepsEpoch = newMap.epoch == nil || newMap.epoch == epoch
        if hasSameContent && keepsEpoch {
            map = newMap
            return .unchanged
        }
        let newEpoch = MapEpoch.number(
            declared: newMap.epoch,
            modifiedAtMilliseconds: modifiedAtMilliseconds,
            current: map == nil ? nil : epoch,
            now: now
        )
        if let map {
            var faults = ShardMap.checkSuccession(of: map, by: newMap)
            // Check the epoch here too, because it may come from the file's modification time, which `checkSuccession`
            // does not see.
            if newEpoch <= epoch && !faults.contains(where: { $0.place == "epoch" }) {
                faults.append(ShardMap.epochFault(newEpoch, inForce: epoch))
            }
            if !faults.isEmpty { throw ShardMapError(faults: faults) }
        }
        map = newMap
        epoch = newEpoch
        return .changed(newMap, epoch: newEpoch)
    }

    /// Discards the current map, so that the next map is not validated against it. Call this method if the current map
    /// could not be applied.
    package mutating func forgetMap() { map = nil }
}
