import Glibc
import KVOperations
package import KVTLS

struct Endpoint: Hashable, Sendable, CustomStringConvertible {
    let host: String
    let port: Int

    var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

extension Endpoint {
    /// Takes two fields of a server's reply.
    init?(_ host: String?, _ port: String?) {
        guard let host, !host.isEmpty, let port = Int(port ?? ""), port > 0 else { return nil }
        self.init(host: host, port: port)
    }
}

/// Where a running Redis or Valkey is, and how to log in to it.
package struct SourceAddress: Sendable, CustomStringConvertible {
    private(set) var endpoint: Endpoint
    /// The host in the URL.
    let givenHost: String
    private(set) var user: [UInt8]?
    /// They are tried in order, because sentinels may have another password than their servers.
    package var passwords: [[UInt8]] = []
    package var tls: TLSFiles?
    /// How messages call the Redis.
    var role = "the source"

    /// Adds the passwords of `REDISCLI_AUTH`, one in each line. Unlike a URL, it does not show in the process list.
    package mutating func takePasswordsFromEnvironment() {
        guard let text = getenv("REDISCLI_AUTH") else { return }
        let bytes = Array(UnsafeRawBufferPointer(start: text, count: strlen(text)))
        let lines = bytes.split(separator: UInt8(ascii: "\n")).map { Array($0) }
        // A single password may contain a line break.
        passwords += lines == [bytes] || lines.isEmpty ? lines : lines + [bytes]
    }

    /// Parses `redis[s]://[[USER]:PASSWORD@]HOST[:PORT]`, and returns nil for any other text.
    package init?(url: String) {
        let parts = url.split(separator: "://", maxSplits: 1)
        guard parts.count == 2, ["redis", "rediss", "valkey", "valkeys"].contains(parts[0]) else { return nil }
        if ["rediss", "valkeys"].contains(parts[0]) { tls = TLSFiles() }
        var rest = parts[1].hasSuffix("/") ? parts[1].dropLast() : parts[1]
        if let end = rest.lastIndex(of: "@") {
            let words = rest[..<end].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            if words.count == 2, !words[0].isEmpty { user = Self.unescaped(words[0]) }
            passwords = words.suffix(1).filter { !$0.isEmpty }.map(Self.unescaped)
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
        givenHost = String(rest)
        endpoint = Endpoint(host: givenHost, port: port)
    }

    package var description: String { endpoint.description }

    /// Another server of the same source.
    func at(_ endpoint: Endpoint) -> SourceAddress {
        var other = self
        other.endpoint = endpoint
        return other
    }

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
