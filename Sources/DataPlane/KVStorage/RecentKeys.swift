package import KVCore

/// Keys in the order of their last use. A write is a use, and counts by its version, so a replica that has loaded or
/// copied its records in any order still knows the order of their writes.
package struct RecentKeys: Sendable {
    /// The number orders the uses at one version.
    private var uses: [[UInt8]: (version: Version, number: Int)] = [:]
    private var useCount = 0
    private var newestWrite = Version.none
    /// The version of the newest write that has added a key.
    package private(set) var newestInsertion = Version.none

    package init() {}

    package var count: Int { uses.count }
    package var leastRecent: [UInt8]? { uses.min { $0.value < $1.value }?.key }
    /// All keys, the least recently used first.
    package var ordered: [[UInt8]] { uses.sorted { $0.value < $1.value }.map(\.key) }

    package mutating func noteWrite(of key: [UInt8], version: Version) {
        let old = uses[key]
        if old == nil { newestInsertion = max(newestInsertion, version) }
        newestWrite = max(newestWrite, version)
        useCount += 1
        if version >= old?.version ?? .none { uses[key] = (version, useCount) }
    }

    /// Makes a key the most recently used one.
    package mutating func noteRead(of key: [UInt8]) {
        useCount += 1
        uses[key] = (newestWrite, useCount)
    }

    package mutating func remove(_ key: [UInt8]) { uses[key] = nil }
}
