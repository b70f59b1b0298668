/// Keys that a store's owner wants to find again without a scan. The store itself neither reads nor updates them.
///
/// Their order depends only on the order of the changes, so that a simulation can replay it.
package struct TrackedKeys: Sendable {
    package private(set) var keys: [[UInt8]] = []
    private var positions: [[UInt8]: Int] = [:]

    package mutating func insert(_ key: [UInt8]) {
        guard positions[key] == nil else { return }
        positions[key] = keys.count
        keys.append(key)
    }

    /// The last key takes the place of the removed one, so a pass from the end to the start misses no key.
    package mutating func remove(_ key: [UInt8]) {
        guard let position = positions.removeValue(forKey: key) else { return }
        let last = keys.removeLast()
        if position < keys.count {
            keys[position] = last
            positions[last] = position
        }
        if keys.isEmpty { self = TrackedKeys() }
    }
}
