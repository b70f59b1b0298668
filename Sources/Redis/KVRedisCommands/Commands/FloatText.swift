internal import CFloatText

/// Text that may be a floating-point number.
struct FloatText {
    private let characters: [CChar]

    /// Returns nil if the text is too long to be a number.
    init?(_ text: Bytes) {
        guard text.count < FLOAT_TEXT_MAX_BYTES else { return nil }
        characters = Array(unsafeUninitializedCapacity: text.count + 1) { characters, count in
            UnsafeMutableRawBufferPointer(characters).copyMemory(from: text)
            characters[text.count] = 0
            count = text.count + 1
        }
    }

    /// Returns nil unless the text is a `long double`.
    init?(longDouble text: Bytes) {
        self.init(text)
        guard float_text_is_long_double(characters, text.count) else { return nil }
    }

    /// Parses the text. Returns nil if it is not a number, or is NaN.
    /// - Parameter strict: refuses empty text, leading spaces and overflow, which Redis accepts in ranges.
    func double(strict: Bool = true) -> Double? {
        let value = float_text_parse(characters, characters.count - 1, strict)
        return value.isNaN ? nil : value
    }

    /// Adds two numbers, and returns the sum in the text form that INCRBYFLOAT stores.
    func adding(_ other: FloatText, within budget: WorkBudget) throws -> [UInt8] {
        let sum = [UInt8](unsafeUninitializedCapacity: Int(FLOAT_TEXT_MAX_BYTES)) { text, count in
            count = float_text_add(characters, other.characters, text.baseAddress)
        }
        try budget.spend(WorkBudget.floatSteps + 4 * (characters.count + other.characters.count + sum.count))
        guard !sum.isEmpty else { throw CommandError("ERR increment would produce NaN or Infinity") }
        return sum
    }
}

extension Double {
    /// The number as Redis 7.0 prints it: `%.17g`.
    package var redisText: String {
        if magnitude < 1e15, let whole = Int(exactly: self) { return String(whole) }
        return String(unsafeUninitializedCapacity: 32) { float_text_print(self, $0.baseAddress, $0.count) }
    }

    /// Passes `redisText` to `body`. For a whole number, that takes no string.
    package func withRedisText(_ body: (Bytes) -> Void) {
        if magnitude < 1e15, let whole = Int(exactly: self) { return whole.withDecimal(body) }
        var text = redisText
        text.withUTF8 { body(Bytes($0)) }
    }
}
