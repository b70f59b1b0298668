/// Quotes and shortens strings for JSON output and error messages.
package enum JSONText {
    /// Returns the text in double quotes. Quotes, backslashes and control characters are escaped, so that a name can
    /// neither break a line nor control a terminal.
    package static func quoted(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"", "\\":
                result += "\\"
                result.unicodeScalars.append(scalar)
            case _ where isControl(scalar):
                result += escaped(scalar)
            default:
                result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }

    /// Quotes and truncates a text for an error message, so that a hostile file cannot flood the log.
    package static func quotedShort(_ text: String) -> String {
        quoted(shortened(text))
    }

    package static func shortened(_ text: String) -> String {
        text.unicodeScalars.count <= 64 ? text : String(String.UnicodeScalarView(text.unicodeScalars.prefix(64))) + "…"
    }

    /// Returns a control character in the form `\u001b`.
    package static func escaped(_ control: Unicode.Scalar) -> String {
        let digits = String(control.value, radix: 16)
        return "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
    }

    package static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || (0x7f...0x9f).contains(scalar.value)
    }
}
