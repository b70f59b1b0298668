internal import COpenSSL
internal import Glibc

extension Bytes {
    package static var empty: Bytes { Bytes(start: nil, count: 0) }

    package init(literal: StaticString) { self.init(start: literal.utf8Start, count: literal.utf8CodeUnitCount) }

    /// The bytes as UTF-8, with replacement characters where they are invalid.
    package var text: String { String(decoding: self, as: UTF8.self) }

    /// The first 128 bytes as text. Use it instead of `text` for client input, because comparing long Unicode strings
    /// takes quadratic time.
    package var word: String { String(decoding: prefix(128), as: UTF8.self) }

    /// The value of a decimal integer in its canonical form: no plus sign, spaces or leading zeros, as Redis demands.
    package var integer: Int? {
        let isNegative = count > 0 && self[0] == UInt8(ascii: "-")
        var index = isNegative ? 1 : 0
        guard index < count, count - index <= 19, self[index] != UInt8(ascii: "0") || count == 1 else { return nil }
        var magnitude: UInt = 0
        while index < count {
            let digit = self[index] &- UInt8(ascii: "0")
            guard digit < 10 else { return nil }
            magnitude = magnitude &* 10 &+ UInt(digit)
            index += 1
        }
        guard magnitude <= (isNegative ? Int.min : Int.max).magnitude else { return nil }
        return Int(bitPattern: isNegative ? 0 &- magnitude : magnitude)
    }

    /// The SHA-1 digest, as 40 lowercase hexadecimal digits.
    package var sha1Hex: [UInt8] {
        var digest = [UInt8](repeating: 0, count: 20)
        openssl_sha1(baseAddress, count, &digest)
        let digits = Bytes(literal: "0123456789abcdef")
        return digest.flatMap { (byte: UInt8) -> [UInt8] in [byte >> 4, byte & 15] }.map { digits[Int($0)] }
    }

    /// Whether the bytes spell a keyword, ignoring ASCII case.
    package func spells(_ keyword: StaticString) -> Bool {
        guard count == keyword.utf8CodeUnitCount else { return false }
        var index = 0
        while index < count, self[index].lowercased == keyword.utf8Start[index].lowercased { index += 1 }
        return index == count
    }

    /// Lets a `switch` over an argument have keywords as its cases.
    package static func ~= (keyword: StaticString, argument: Bytes) -> Bool { argument.spells(keyword) }

    /// Returns the bytes in `range`, indexed from 0.
    @inlinable
    package func part(_ range: Range<Int>) -> Self {
        precondition(range.lowerBound >= 0 && range.upperBound <= count)
        return Self(start: baseAddress?.advanced(by: range.lowerBound), count: range.upperBound - range.lowerBound)
    }

    /// Negative, zero or positive, if these bytes sort before, with or after the others.
    package func compare(_ other: Bytes) -> Int {
        guard let mine = baseAddress, let theirs = other.baseAddress else { return count - other.count }
        let order = memcmp(mine, theirs, Swift.min(count, other.count))
        return order == 0 ? count - other.count : Int(order)
    }

    package func equals(_ other: Bytes) -> Bool { count == other.count && compare(other) == 0 }

    func hasLineEnd(at index: Int) -> Bool {
        index + 2 <= count && self[index] == UInt8(ascii: "\r") && self[index + 1] == UInt8(ascii: "\n")
    }
}

extension UInt8 {
    var lowercased: UInt8 { self &- UInt8(ascii: "A") < 26 ? self | 0x20 : self }
}
