/// A pattern of KEYS, SCAN and PSUBSCRIBE: `*`, `?`, `[a-c]`, `[^a]` and `\*`.
///
/// It is a nondeterministic automaton whose states are bits (the shift-and algorithm). It never backtracks, so no
/// pattern can make a match slow.
package struct Glob: Sendable {
    /// The error for a pattern that `init` refuses.
    package static let tooLong = ExceededLimit(.pattern, maxBytes)
    private static let maxBytes = 1024

    /// The prefix that all matching texts share.
    package private(set) var literalPrefix: [UInt8] = []
    /// State N means that N elements of the pattern have matched, not counting stars.
    private var finalState = 0
    /// A bit set of the states that precede a star. Such a state stays active on any byte.
    private var loops: [UInt64]
    /// For each of the 256 bytes, the states that it advances.
    private var steps: [UInt64]
    /// Whether the pattern matches the empty text. In Redis, `*` does, but `**` does not.
    private let matchesEmptyText: Bool

    /// Returns nil if the pattern is too long.
    package init?(_ pattern: Bytes) {
        guard pattern.count <= Self.maxBytes else { return nil }
        loops = Array(repeating: 0, count: pattern.count / 64 + 1)
        steps = Array(repeating: 0, count: 256 * loops.count)
        matchesEmptyText = pattern.isEmpty || pattern.spells("*")
        var rest = pattern[...]
        var isInPrefix = true
        while let byte = rest.popFirst() {
            isInPrefix = isInPrefix && !"*?[".utf8.contains(byte)
            switch Unicode.Scalar(byte) {
            case "*": loops[finalState / 64] |= 1 << (finalState % 64)
            case "?": addState(accepting: 0...255)
            case "[": addState(accepting: Self.readClass(&rest))
            default:
                let literal = byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte
                addState(accepting: literal...literal)
                if isInPrefix { literalPrefix.append(literal) }
            }
        }
    }

    package func matches(_ text: Bytes) -> Bool { text.isEmpty ? matchesEmptyText : accepts(text, isWhole: true) }

    /// Whether a text that begins with `start` may match.
    package func mayMatch(after start: Bytes) -> Bool { accepts(start, isWhole: false) }

    private func accepts(_ text: Bytes, isWhole: Bool) -> Bool {
        withUnsafeTemporaryAllocation(of: UInt64.self, capacity: loops.count) { states in
            states.initialize(repeating: 0)
            states[0] = 1
            // After a final star, the rest of the text does not matter.
            let endless = loops[finalState / 64] & (1 << (finalState % 64))
            for byte in text {
                if states[finalState / 64] & endless != 0 { return true }
                var carry: UInt64 = 0
                var alive: UInt64 = 0
                for word in states.indices {
                    let advancing = states[word] & steps[Int(byte) * loops.count + word]
                    states[word] = advancing << 1 | carry | states[word] & loops[word]
                    carry = advancing >> 63
                    alive |= states[word]
                }
                if alive == 0 { return false }
            }
            return !isWhole || states[finalState / 64] >> (finalState % 64) & 1 == 1
        }
    }

    private mutating func addState(accepting bytes: some Sequence<UInt8>) {
        for byte in bytes { steps[Int(byte) * loops.count + finalState / 64] |= 1 << (finalState % 64) }
        finalState += 1
    }

    /// Parses the character class after a `[`, and returns the bytes that it accepts. As in Redis, the end of the
    /// pattern also closes the class.
    private static func readClass(_ rest: inout Slice<Bytes>) -> [UInt8] {
        let isNegated = rest.first == UInt8(ascii: "^")
        if isNegated { rest.removeFirst() }
        var isListed = [Bool](repeating: false, count: 256)
        while var first = rest.popFirst(), first != UInt8(ascii: "]") {
            var last = first
            if first == UInt8(ascii: "\\"), let escaped = rest.popFirst() {
                first = escaped
                last = escaped
            } else if rest.count >= 2, rest.first == UInt8(ascii: "-") {
                rest.removeFirst()
                last = rest.removeFirst()
            }
            for byte in min(first, last)...max(first, last) { isListed[Int(byte)] = true }
        }
        return (0...255).filter { isListed[Int($0)] != isNegated }
    }
}
