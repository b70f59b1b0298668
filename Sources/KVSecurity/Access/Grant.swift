/// What a token or a certificate may do.
package struct Grant: Sendable, Hashable {
    /// Its name in the access list.
    package let name: String
    package let permissions: Permissions
    /// The prefixes of the keys that it may read, and of those that it may write. Nil = it has no such limit.
    package let readPrefixes: [KeyPrefix]?
    package let writePrefixes: [KeyPrefix]?

    /// All that some lines of the list allow together; nil if there are none.
    init?(_ credentials: [AccessList.Credential]) {
        guard let first = credentials.first else { return nil }
        func prefixes(for permission: Permissions) -> [KeyPrefix]? {
            let lists = credentials.filter { $0.permissions.contains(permission) }.map(\.prefixes)
            return lists.isEmpty || lists.contains([]) ? nil : lists.flatMap(\.self)
        }
        name = first.name
        permissions = credentials.reduce([]) { $0.union($1.permissions) }
        (readPrefixes, writePrefixes) = (prefixes(for: .read), prefixes(for: .write))
    }
}

/// The first bytes of some keys. As text it has `%XX` for a space, a `%`, and each byte that is not printable ASCII.
package struct KeyPrefix: Sendable, Hashable, CustomStringConvertible {
    package let bytes: [UInt8]

    /// Nil = the text is empty, or has a `%` without two hexadecimal digits.
    package init?(_ text: some StringProtocol) {
        var (bytes, rest) = ([UInt8](), Array(text.utf8)[...])
        while var byte = rest.popFirst() {
            if byte == UInt8(ascii: "%") {
                let digits = rest.prefix(2).compactMap { Character(UnicodeScalar($0)).hexDigitValue }
                guard digits.count == 2 else { return nil }
                (byte, rest) = (UInt8(digits[0] << 4 | digits[1]), rest.dropFirst(2))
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
