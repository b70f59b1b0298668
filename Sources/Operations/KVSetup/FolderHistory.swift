import KVMetadata
import KVShardMap
import KVStatus

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The revisions of a cluster's folder, one in each line of `operator/history`, the oldest first.
///
/// A line begins with the revision's id, which is a hash of the previous id and of all files that the hosts get. Each
/// host keeps the history that it was last given, and `shardkv-install` refuses a folder whose history lacks the last
/// id of that. So neither an older copy of the folder, nor a change that was made in one, can undo a newer change.
enum FolderHistory {
    static let file = "history"

    /// Appends a revision if the hosts' files have changed since the last one.
    static func record(_ hosts: [PrivateFolder], in own: PrivateFolder) throws {
        var content = ""
        for host in hosts {
            for name in try host.names() where name != file {
                content += try "\(name) \(hash(FileSnapshot(path: host[name]).content))\n"
            }
        }
        let lines = own.has(file) ? try own.read(file).split(whereSeparator: \.isNewline).map(String.init) : []
        let ids = lines.map { String($0.prefix { !$0.isWhitespace }) }
        func id(after previous: String?) -> String { hash("\(previous ?? "")\n\(content)".utf8) }
        if ids.last == id(after: ids.dropLast().last) { return }
        let author = "\(ProcessInfo.processInfo.environment["USER"] ?? "")@\(ProcessInfo.processInfo.hostName)"
        // The hosts' tokens file is a link. Its hash lets a host notice an edit that no revision has recorded.
        let tokens = hash(try FileSnapshot(path: own["tokens"]).content)
        let line = "\(id(after: ids.last)) \(Date().ISO8601Format()) \(author.onOneLine) tokens=\(tokens)"
        try own.write(file, (lines + [line]).joined(separator: "\n") + "\n")
    }

    /// The first 16 digits that `sha256sum` prints.
    private static func hash(_ bytes: some Sequence<UInt8>) -> String {
        String(TokenDigest(of: Array(bytes)).description.prefix(16))
    }
}
