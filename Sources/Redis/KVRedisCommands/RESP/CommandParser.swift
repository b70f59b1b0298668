/// A view of one command: its name, then its arguments. Indices begin at 0. It owns nothing.
package struct Arguments: RandomAccessCollection {
    private let items: UnsafeBufferPointer<Bytes>

    package init(_ items: UnsafeBufferPointer<Bytes>) { self.items = items }

    package var startIndex: Int { 0 }
    package var endIndex: Int { items.count }

    package subscript(index: Int) -> Bytes {
        precondition(index >= 0 && index < items.count)
        return items[index]
    }

    /// Returns the arguments in `range`, indexed from 0.
    package func rebased(_ range: Range<Int>) -> Arguments {
        precondition(range.lowerBound >= 0 && range.upperBound <= items.count)
        return Arguments(UnsafeBufferPointer(rebasing: items[range]))
    }
}

/// Parses commands, which are RESP arrays of bulk strings, without copying them. One parser can serve all connections
/// of a thread.
package final class CommandParser {
    package enum Result {
        /// The arguments point into the input and into the parser, and are valid until its next call. They are empty
        /// for `*0` and `*-1`, which Redis ignores. `length` is the size of the command in bytes.
        case complete(Arguments, length: Int)
        /// More input is required. The whole command is at least `needed` bytes long.
        case incomplete(needed: Int)
        /// The input is not valid RESP. The string is the text that follows "Protocol error: " in Redis' reply.
        case malformed(String)
    }

    /// How much of an incomplete command has been checked, so that a command that arrives in pieces takes linear time.
    package struct Progress {
        fileprivate var offset = 0
        fileprivate var missingArguments = 0

        package init() {}
    }

    /// The most words of a command that a node executes. Parsing them is one step, and each takes some memory.
    package static var maxWords: Int { 1 << 17 }
    /// Why a command counts as malformed although Redis would accept it.
    package static var tooManyWords: String { "too many arguments" }
    private static var maxArgumentBytes: Int { 512 << 20 }
    private static var usualCapacity: Int { 1024 }

    private var items = UnsafeMutableBufferPointer<Bytes>.allocate(capacity: usualCapacity)
    private let maxArguments: Int

    /// - Parameter maxArguments: a command with more is malformed.
    package init(maxArguments: Int = CommandParser.maxWords) { self.maxArguments = maxArguments }
    deinit { items.deallocate() }

    /// The memory that an unusually long list of arguments takes, in bytes.
    package var extraBytes: Int { (items.count - Self.usualCapacity) * MemoryLayout<Bytes>.stride }

    /// Parses the command at the start of `input`.
    package func parse(_ input: Bytes) -> Result {
        var progress = Progress()
        return parse(input, resuming: &progress)
    }

    /// Parses the command at the start of `input`. After an `.incomplete` result, call it again with the same
    /// `progress` and the same input, extended by the new bytes.
    package func parse(_ input: Bytes, resuming progress: inout Progress) -> Result {
        let isResumed = progress.offset > 0
        var offset = progress.offset
        var count = progress.missingArguments
        progress = Progress()
        if !isResumed {
            if let problem = Self.readHeader("*", from: input, at: &offset, into: &count) { return problem }
            guard count <= maxArguments else {
                return .malformed(count <= Int32.max ? Self.tooManyWords : "invalid multibulk length")
            }
            count = max(count, 0)
        }
        for index in 0..<count {
            var start = offset
            var length = 0
            var problem = Self.readHeader("$", from: input, at: &start, into: &length)
            guard (0...Self.maxArgumentBytes).contains(length) else { return .malformed("invalid bulk length") }
            let end = start + length
            if problem == nil, end + 2 > input.count { problem = .incomplete(needed: end + 2) }
            if let problem {
                progress.offset = offset
                progress.missingArguments = count - index
                return problem
            }
            guard input.hasLineEnd(at: end) else { return .malformed("expected CRLF after a bulk string") }
            if index < items.count { items[index] = input.part(start..<end) }
            offset = end + 2
        }
        if isResumed { return parse(input) }
        // Resize `items` only for a complete command, so that a header alone cannot force a large allocation. The next
        // command of ordinary size shrinks it again.
        let capacity = max(count, Self.usualCapacity)
        if capacity != items.count {
            items.deallocate()
            items = .allocate(capacity: capacity)
            return parse(input)
        }
        return .complete(Arguments(UnsafeBufferPointer(rebasing: items[..<count])), length: offset)
    }

    /// Reads a line such as `$5`. Returns nil if it succeeds.
    @inline(__always)
    private static func readHeader(
        _ kind: Unicode.Scalar,
        from input: Bytes,
        at offset: inout Int,
        into number: inout Int
    ) -> Result? {
        // Nearly all numbers have at most five digits and no leading zero, so one word holds the whole line.
        if input.count &- offset >= 8 {
            var word = UInt64(littleEndian: input.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            if word & 0xFF == kind.value, (word >> 8 & 0xFF) &- 0x31 < 9 {
                var value = UInt64(0)
                var end = offset &+ 1
                word >>= 8
                while case let digit = (word & 0xFF) &- 0x30, digit < 10 {
                    value = value &* 10 &+ digit
                    end &+= 1
                    word >>= 8
                }
                if word & 0xFFFF == 0x0A0D {
                    offset = end &+ 2
                    number = Int(truncatingIfNeeded: value)
                    return nil
                }
            }
        }
        guard offset < input.count else { return .incomplete(needed: offset + 1) }
        guard input[offset] == UInt8(ascii: kind) else {
            return .malformed("expected '\(kind)', got '\(Unicode.Scalar(input[offset]))'")
        }
        var end = offset + 1
        while end < input.count, end - offset < 22, input[end] != UInt8(ascii: "\r") { end += 1 }
        guard end + 2 <= input.count else { return .incomplete(needed: end + 2) }
        guard input.hasLineEnd(at: end), let value = input.part(offset + 1..<end).integer else {
            return .malformed(kind == "*" ? "invalid multibulk length" : "invalid bulk length")
        }
        offset = end + 2
        number = value
        return nil
    }
}
