internal import COpenSSL
package import KVWire

/// The SHA-256 hash of a token. Servers store only this hash.
package struct TokenDigest: Sendable, Hashable, CustomStringConvertible {
    package let bytes: [UInt8]

    package init(of token: [UInt8]) {
        var digest = [UInt8](repeating: 0, count: 32)
        guard EVP_Digest(token, token.count, &digest, nil, EVP_sha256(), nil) == 1 else {
            preconditionFailure("OpenSSL has no SHA-256")
        }
        bytes = digest
    }

    /// Returns nil unless the bytes have the length of a hash.
    package init?(bytes: [UInt8]) {
        guard bytes.count == 32 else { return nil }
        self.bytes = bytes
    }

    /// Parses 64 hexadecimal digits, as `sha256sum` prints them.
    package init?(hexadecimal text: some StringProtocol) {
        let digits = text.utf8.compactMap { Character(UnicodeScalar($0)).hexDigitValue }
        guard digits.count == 64, text.utf8.count == 64 else { return nil }
        bytes = stride(from: 0, to: 64, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }

    /// The first 8 bytes, by which messages name a credential.
    package var id: UInt64 { bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }

    package var description: String {
        bytes.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }
}

extension AccessToken {
    /// Generates a token from 256 random bits.
    package static func random() -> AccessToken { AccessToken(secret: ClusterSecret.random()) }

    package var digest: TokenDigest { TokenDigest(of: Array(text.utf8)) }
}
