package import KVCore

/// The name of a directory with a copy that was quarantined, such as `set-aside-3-1800-17`. If it has only the writes
/// after some version, the name goes on with `-after-` and that version.
package struct QuarantineName: Sendable, Hashable {
    private static let prefix = "set-aside-"
    /// The temporary name of a directory while it is being written.
    package static let unfinished = "setting-aside"

    package let shard: Int
    /// The version after which the directory has the writes, or nil if it has the whole copy.
    package let after: Version?
    package let text: String

    /// - Parameters:
    ///   - view: the number of the replica list with which the shard continued without the copy.
    ///   - incarnation: this process's registration number, which makes the name unique.
    package init(shard: Int, view: UInt64, incarnation: UInt64, after: Version?) {
        self.shard = shard
        self.after = after
        text = "\(Self.prefix)\(shard)-\(view)-\(incarnation)" + (after.map { "-after-\($0.rawValue)" } ?? "")
    }

    /// Returns nil if `text` is not such a name.
    package init?(_ text: String) {
        let numbers = text.dropFirst(Self.prefix.count).split(separator: "-")
        guard text.hasPrefix(Self.prefix), let shard = numbers.first.flatMap({ Int($0) }) else { return nil }
        self.shard = shard
        after = numbers.dropLast().last == "after" ? numbers.last.flatMap { UInt64($0) }.map(Version.init) : nil
        self.text = text
    }
}
