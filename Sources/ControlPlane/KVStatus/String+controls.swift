import KVCore

extension String {
    /// The text with control characters replaced by spaces, so that it cannot inject lines or terminal escapes.
    package var onOneLine: String {
        String(String.UnicodeScalarView(unicodeScalars.map { JSONText.isControl($0) ? " " : $0 }))
    }

    /// The text with its lines and tabs, and with other control characters escaped as in JSON.
    package var withVisibleControls: String {
        func isEscaped(_ scalar: Unicode.Scalar) -> Bool {
            JSONText.isControl(scalar) && scalar != "\n" && scalar != "\t"
        }
        guard unicodeScalars.contains(where: isEscaped) else { return self }
        return unicodeScalars.map { isEscaped($0) ? JSONText.escaped($0) : String($0) }.joined()
    }
}
