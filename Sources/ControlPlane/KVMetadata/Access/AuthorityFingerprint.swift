/// Identifies the content of a file of CA certificates, so that `shardkv setup install` can tell which nodes have it.
package enum AuthorityFingerprint {
    /// The order of the certificates counts, because it tells the stages of a rotation apart. Comments do not.
    package static func of(_ pem: String) -> String {
        let text = pem.split(whereSeparator: \.isNewline).filter { $0.first != "#" }.joined(separator: "\n")
        return String(TokenDigest(of: Array(text.utf8)).description.prefix(16))
    }
}
