import KVWire

/// Formats keys and values for the shell. Bytes are printed bare if that is unambiguous, and otherwise in double quotes
/// with the escapes `\n`, `\"`, `\\` and `\xNN` (two hexadecimal digits).
package enum Quoting {
    /// The beginning of a key, quoted for an error message.
    package static func excerpt(_ key: [UInt8]) -> String {
        String(decoding: quoted(Array(key.prefix(100))), as: UTF8.self)
    }

    /// Like `excerpt`, but names a Redis key as its clients do: `"cart" of database 1`.
    package static func excerpt(record: [UInt8]) -> String {
        RedisKey(record: record).map { "\(excerpt($0.name)) of database \($0.partition.database)" } ?? excerpt(record)
    }

    /// Formats a value as a reply. It is quoted if it has special characters, or looks like `OK`, `(nil)` or an error.
    package static func reply(_ bytes: [UInt8]?) -> [UInt8] {
        guard let bytes else { return Array("(nil)".utf8) }
        return isPlain(bytes) ? bytes : quoted(bytes)
    }

    /// Joins words that are already quoted into one line.
    package static func line(_ words: [[UInt8]]) -> [UInt8] {
        var line: [UInt8] = []
        for (index, word) in words.enumerated() { line += index == 0 ? word : [UInt8(ascii: " ")] + word }
        return line + [UInt8(ascii: "\n")]
    }

    /// Puts bytes in double quotes. Printable UTF-8 stays readable, and other bytes are escaped.
    package static func quoted(_ bytes: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(bytes.count + 2)
        result.append(UInt8(ascii: "\""))
        let text = readableText(bytes)
        for byte in bytes {
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"):
                result.append(UInt8(ascii: "\\"))
                result.append(byte)
            case UInt8(ascii: "\n"):
                result += [UInt8(ascii: "\\"), UInt8(ascii: "n")]
            case 0x20..<0x7f:
                result.append(byte)
            case 0x80... where text:
                result.append(byte)
            default:
                result += [UInt8(ascii: "\\"), UInt8(ascii: "x"), hexDigit(byte >> 4), hexDigit(byte & 15)]
            }
        }
        result.append(UInt8(ascii: "\""))
        return result
    }

    private static func isPlain(_ bytes: [UInt8]) -> Bool {
        guard !bytes.isEmpty, bytes.allSatisfy({ $0 > 0x20 && $0 != 0x7f && !isQuote($0) }),
            readableText(bytes)
        else { return false }
        return bytes != Array("(nil)".utf8) && bytes != Array("OK".utf8) && !bytes.starts(with: "ERROR".utf8)
    }

    private static func isQuote(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") }

    /// Whether the bytes are valid UTF-8 without invisible or line-breaking characters beyond ASCII.
    private static func readableText(_ bytes: [UInt8]) -> Bool {
        if bytes.allSatisfy({ $0 < 0x80 }) { return true }
        guard let text = String(validating: bytes, as: UTF8.self) else { return false }
        return text.unicodeScalars.allSatisfy { scalar in
            if scalar.isASCII { return true }
            switch scalar.properties.generalCategory {
            case .control, .format, .spaceSeparator, .lineSeparator, .paragraphSeparator: return false
            default: return true
            }
        }
    }

    private static func hexDigit(_ nibble: UInt8) -> UInt8 {
        nibble < 10 ? UInt8(ascii: "0") + nibble : UInt8(ascii: "a") + nibble - 10
    }
}
