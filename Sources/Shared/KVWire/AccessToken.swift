/// A secret that gives permissions to its holder. `description` and reflection do not reveal it.
package struct AccessToken: Sendable, Hashable, CustomStringConvertible, CustomReflectable {
    package static let maxFileBytes = 4096
    private static let prefix = "shardkv_"

    /// The secret itself, as a client stores and sends it.
    package let text: String

    /// Parses a token, ignoring surrounding whitespace. Returns nil unless it has the format that `shardkv token`
    /// prints.
    package init?(_ text: some StringProtocol) {
        let digits = text.drop(while: \.isWhitespace).prefix { !$0.isWhitespace }
        guard text.drop(while: \.isWhitespace).dropFirst(digits.count).allSatisfy(\.isWhitespace),
            digits.hasPrefix(Self.prefix), Self.isSecret(digits.dropFirst(Self.prefix.count))
        else { return nil }
        self.text = String(digits)
    }

    private static func isSecret(_ digits: some StringProtocol) -> Bool {
        digits.utf8.count == 64 && digits.utf8.allSatisfy { Character(UnicodeScalar($0)).isHexDigit }
    }

    /// - Parameter secret: 64 hexadecimal digits.
    package init(secret: String) { text = Self.prefix + secret }

    package var description: String { "(a token)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}
