/// Parses the `grpc-timeout` header, which has at most eight digits and a unit.
enum GRPCTimeout {
    /// The timeout of a call without the header. It equals the default of ShardKV's own clients.
    static let defaultMilliseconds: UInt32 = 3000
    /// The extra time for a Watch or Lock without the header, which covers the longest wait on the server.
    static let waitMilliseconds: UInt32 = 20_000

    /// Returns the header's value in milliseconds, rounded up, or nil if it is malformed.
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
