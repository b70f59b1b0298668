/// The permissions and key prefixes that the ACL gives to a token or a certificate.
package struct Grant: Sendable, Hashable {
    /// The caller's name in the access list.
    package let name: String
    /// The `TokenDigest.id` of the credential.
    package let credential: UInt64
    package let permissions: Permissions
    /// The key prefixes that the caller may read, and those that it may write. Nil means that no prefix restricts it.
    package let readPrefixes: [KeyPrefix]?
    package let writePrefixes: [KeyPrefix]?

    /// Combines the permissions of several lines of the access list. Returns nil if there are no lines.
    init?(_ credentials: [AccessList.Credential]) {
        guard let first = credentials.first else { return nil }
        func prefixes(for permission: Permissions) -> [KeyPrefix]? {
            let lists = credentials.filter { $0.permissions.contains(permission) }.map(\.prefixes)
            return lists.isEmpty || lists.contains([]) ? nil : lists.flatMap(\.self)
        }
        name = first.name
        credential = first.digest.id
        permissions = credentials.reduce([]) { $0.union($1.permissions) }
        readPrefixes = prefixes(for: .read)
        writePrefixes = prefixes(for: .write)
    }
}

/// A key prefix in an ACL. As text it has `%XX` for a space, a `%`, and each byte that is not printable ASCII.
package struct KeyPrefix: Sendable, Hashable, CustomStringConvertible {
    package let bytes: [UInt8]

    /// Parses a percent-encoded prefix. Returns nil if the text is empty, or has a `%` without two hexadecimal digits.
    package init?(_ text: some StringProtocol) {
        var bytes = [UInt8]()
        var rest = Array(text.utf8)[...]
        while var byte = rest.popFirst() {
            if byte == UInt8(ascii: "%") {
                let digits = rest.prefix(2).compactMap { Character(UnicodeScalar($0)).hexDigitValue }
                guard digits.count == 2 else { return nil }
                byte = UInt8(digits[0] << 4 | digits[1])
                rest = rest.dropFirst(2)
            }
            bytes.append(byte)
        }
        if bytes.isEmpty { return nil }
        self.bytes = bytes
    }

    package var description: String {
        bytes.map { byte in
            (0x21...0x7E).contains(byte) && byte != UInt8(ascii: "%")
                ? String(UnicodeScalar(byte)) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}
