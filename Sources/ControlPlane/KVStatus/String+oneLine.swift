extension String {
    /// The text with control characters replaced by spaces, so that it cannot inject lines or terminal escapes.
    package var onOneLine: String {
        String(
            String.UnicodeScalarView(
                unicodeScalars.map { $0.value < 0x20 || (0x7f...0x9f).contains($0.value) ? " " : $0 }
            )
        )
    }
}
