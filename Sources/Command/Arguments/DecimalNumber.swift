/// A decimal number without a sign, such as `12` or `1.5`, kept exact until it is multiplied.
struct DecimalNumber {
    private static let maxDigits = 24

    private var digits: Int128 = 0
    private var scale: Int128 = 1

    /// Parses and removes the number at the front of `text`, and the spaces after it. Returns nil if there is no number
    /// or it has too many digits; `text` may then be partly consumed.
    init?(consuming text: inout Substring) {
        var digitCount = 0
        var isFraction = false
        while let character = text.first {
            if character == ".", !isFraction {
                isFraction = true
            } else if character.isASCII, let digit = character.wholeNumberValue {
                digitCount += 1
                guard digitCount <= Self.maxDigits else { return nil }
                digits = digits * 10 + Int128(digit)
                if isFraction { scale *= 10 }
            } else {
                break
            }
            text.removeFirst()
        }
        guard digitCount > 0 else { return nil }
        text = text.drop(while: \.isWhitespace)
    }

    /// Returns the product, rounded down.
    /// - Parameter factor: at most 10¹⁴, so that the product cannot overflow.
    func multiplied(by factor: Int128) -> Int128 { digits * factor / scale }
}
