/// `grpc-timeout`: at most eight digits and a unit.
enum GRPCTimeout {
    /// What a caller without a deadline is given: as much as ShardKV's clients give themselves.
    static let defaultMilliseconds: UInt64 = 3000
    /// What a Watch or a Lock is given beside that: the longest wait.
    static let waitMilliseconds: UInt64 = 20_000

    /// In milliseconds, rounded up; nil for other text.
    static func milliseconds(_ text: UnsafeRawBufferPointer) -> UInt64? {
        guard let unit = text.last, (2...9).contains(text.count) else { return nil }
        var number: UInt64 = 0
        for digit in text.dropLast() {
            guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(digit) else { return nil }
            number = number * 10 + UInt64(digit - UInt8(ascii: "0"))
        }
        switch unit {
        case UInt8(ascii: "H"): return number * 3_600_000
        case UInt8(ascii: "M"): return number * 60_000
        case UInt8(ascii: "S"): return number * 1000
        case UInt8(ascii: "m"): return number
        case UInt8(ascii: "u"): return (number + 999) / 1000
        case UInt8(ascii: "n"): return (number + 999_999) / 1_000_000
        default: return nil
        }
    }
}
