internal import COpenSSL

/// A secret that gives permissions to its holder. `description` and reflection do not reveal it.
package struct AccessToken: Sendable, Hashable, CustomStringConvertible, CustomReflectable {
    private static let prefix = "shardkv_"

    /// The secret itself, as a client stores and sends it.
    package let text: String

    /// Parses a token, ignoring surrounding whitespace. Returns nil unless it has the format that `random()` produces.
    package init?(_ text: some StringProtocol) {
        let digits = text.drop(while: \.isWhitespace).prefix { !$0.isWhitespace }
        guard text.drop(while: \.isWhitespace).dropFirst(digits.count).allSatisfy(\.isWhitespace),
            digits.hasPrefix(Self.prefix), TokenDigest(hexadecimal: digits.dropFirst(Self.prefix.count)) != nil
        else { return nil }
        self.text = String(digits)
    }

    private init(trusted text: String) { self.text = text }

    /// Generates a token from 256 random bits.
    package static func random() -> AccessToken { AccessToken(trusted: prefix + ClusterSecret.random()) }

    package var digest: TokenDigest { TokenDigest(of: Array(text.utf8)) }

    package var description: String { "(a token)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}

/// The SHA-256 hash of a token. Servers store only this hash.
package struct TokenDigest: Sendable, Hashable, CustomStringConvertible {
    private let bytes: [UInt8]

    package init(of token: [UInt8]) {
        var digest = [UInt8](repeating: 0, count: 32)
        guard EVP_Digest(token, token.count, &digest, nil, EVP_sha256(), nil) == 1 else {
            preconditionFailure("OpenSSL has no SHA-256")
        }
        bytes = digest
    }

    /// Parses 64 hexadecimal digits, as `sha256sum` prints them.
    package init?(hexadecimal text: some StringProtocol) {
        let digits = text.utf8.compactMap { Character(UnicodeScalar($0)).hexDigitValue }
        guard digits.count == 64, text.utf8.count == 64 else { return nil }
        bytes = stride(from: 0, to: 64, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }

    package var description: String {
        bytes.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }
}
