import KVOperations

/// Where a running Redis or Valkey is, and how to log in to it.
package struct SourceAddress: Sendable, CustomStringConvertible {
    /// The paths of PEM files.
    package struct TLS: Sendable {
        /// Nil for the system's authorities.
        package var authority: String?
        /// The client's certificate, if the server demands one.
        package var certificate: String?
        package var key: String?
    }

    let host: String
    let port: Int
    private(set) var user: [UInt8]?
    package var password: [UInt8]?
    package var tls: TLS?

    /// Parses `redis[s]://[[USER]:PASSWORD@]HOST[:PORT]`, and returns nil for any other text.
    package init?(url: String) {
        let parts = url.split(separator: "://", maxSplits: 1)
        guard parts.count == 2, ["redis", "rediss", "valkey", "valkeys"].contains(parts[0]) else { return nil }
        if ["rediss", "valkeys"].contains(parts[0]) { tls = TLS() }
        var rest = parts[1].hasSuffix("/") ? parts[1].dropLast() : parts[1]
        if let end = rest.lastIndex(of: "@") {
            let words = rest[..<end].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            if words.count == 2, !words[0].isEmpty { user = Self.unescaped(words[0]) }
            password = words.last.map(Self.unescaped)
            rest = rest[end...].dropFirst()
        }
        var port = Int?.some(6379)
        if !rest.hasSuffix("]"), let colon = rest.lastIndex(of: ":") {
            port = Int(rest[colon...].dropFirst())
            rest = rest[..<colon]
        }
        if rest.hasPrefix("["), rest.hasSuffix("]") { rest = rest.dropFirst().dropLast() }
        guard let port, (1...65535).contains(port), !rest.isEmpty, !rest.contains(where: "/?".contains) else {
            return nil
        }
        host = String(rest)
        self.port = port
    }

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// Decodes the escapes `%XX`.
    private static func unescaped(_ text: Substring) -> [UInt8] {
        var bytes: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%"), rest.count >= 2,
                let code = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            else {
                bytes.append(byte)
                continue
            }
            bytes.append(code)
            rest = rest.dropFirst(2)
        }
        return bytes
    }
}
