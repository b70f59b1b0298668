/// What a caller may do.
package struct Permissions: OptionSet, Sendable, Hashable, CustomStringConvertible {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Get, scan and watch keys, and list whole shards.
    package static let read = Permissions(rawValue: 1)
    /// Change keys.
    package static let write = Permissions(rawValue: 2)
    /// Run administrative calls, such as changing settings or recovering shards.
    package static let administer = Permissions(rawValue: 4)
    /// List whole shards, and record the time of a backup.
    package static let backup = Permissions(rawValue: 8)

    private static let words: [(word: String, permission: Permissions)] = [
        ("read", .read), ("write", .write), ("administer", .administer), ("backup", .backup),
    ]

    /// Whether one of the permissions affects all keys, so that they cannot be limited to prefixes.
    package var needAllKeys: Bool { !isDisjoint(with: [.administer, .backup]) }

    /// Parses a non-empty list such as `read,write`. `write` includes `read`, because a write can return a value, or
    /// test one.
    package init?(_ text: some StringProtocol) {
        self = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            guard let known = Self.words.first(where: { $0.word == part }) else { return nil }
            insert(known.permission)
        }
        if contains(.write) { insert(.read) }
    }

    package var description: String {
        Self.words.filter { contains($0.permission) }.map(\.word).joined(separator: ",")
    }
}
