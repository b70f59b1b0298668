package import KVWire

/// Appends replies to a buffer. For a RESP2 client, RESP3 types are converted as Redis converts them.
package struct ReplyWriter {
    package let output: OutputBuffer
    package let resp3: Bool

    package init(_ output: OutputBuffer, resp3: Bool) {
        self.output = output
        self.resp3 = resp3
    }

    package func ok() { raw("+OK\r\n") }
    package func queued() { raw("+QUEUED\r\n") }
    package func status(_ text: String) { line("+", text.utf8) }
    package func status(_ text: Bytes) { line("+", text) }
    /// - Parameter text: begins with the error's code, as in "ERR syntax error". Line breaks become spaces.
    package func error(_ text: String) { line("-", text.utf8) }
    package func error(_ text: Bytes) { line("-", text) }

    package func integer(_ value: Int) { header(":", value) }
    package func null() { raw(resp3 ? "_\r\n" : "$-1\r\n") }
    package func nullArray() { raw(resp3 ? "_\r\n" : "*-1\r\n") }
    package func boolean(_ value: Bool) { resp3 ? raw(value ? "#t\r\n" : "#f\r\n") : integer(value ? 1 : 0) }
    package func double(_ value: Double) { value.withRedisText { resp3 ? line(",", $0) : bulk($0) } }

    /// Writes a bulk string, or a null for nil.
    package func bulk(_ value: Bytes?) {
        guard let value else { return null() }
        header("$", value.count)
        output.append(value)
        raw("\r\n")
    }

    package func bulk(_ value: [UInt8]) { value.withUnsafeBytes { bulk($0) } }

    package func bulk(_ text: String) {
        var text = text
        text.withUTF8 { bulk(Bytes($0)) }
    }

    /// Writes human-readable text, such as INFO's reply, as a verbatim string (a bulk string in RESP2).
    package func verbatim(_ text: String) {
        guard resp3 else { return bulk(text) }
        header("=", text.utf8.count + 4)
        Array("txt:\(text)\r\n".utf8).withUnsafeBytes(output.append)
    }

    // Each of these begins an aggregate. The caller writes its elements next.
    package func array(_ count: Int) { header("*", count) }
    package func set(_ count: Int) { header(resp3 ? "~" : "*", count) }
    package func push(_ count: Int) { header(resp3 ? ">" : "*", count) }
    package func map(_ pairs: Int) { resp3 ? header("%", pairs) : array(2 * pairs) }

    private func raw(_ text: StaticString) { output.append(Bytes(literal: text)) }

    private func header(_ kind: Unicode.Scalar, _ number: Int) {
        let start = output.reserve(Int.maxDecimalBytes + 3)
        start.storeBytes(of: UInt8(ascii: kind), as: UInt8.self)
        let length = number.writeDecimal(to: start + 1)
        start.storeBytes(of: UInt16(0x0D0A).bigEndian, toByteOffset: 1 + length, as: UInt16.self)
        output.commit(length + 3)
    }

    private func line(_ kind: Unicode.Scalar, _ text: some Collection<UInt8>) {
        let line = UnsafeMutableRawBufferPointer(start: output.reserve(text.count + 1), count: text.count + 1)
        line[0] = UInt8(ascii: kind)
        for (index, byte) in text.enumerated() {
            line[index + 1] = byte == UInt8(ascii: "\r") || byte == UInt8(ascii: "\n") ? UInt8(ascii: " ") : byte
        }
        output.commit(line.count)
        raw("\r\n")
    }
}

extension Int {
    static var maxDecimalBytes: Int { 20 }

    func withDecimal(_ body: (Bytes) throws -> Void) rethrows {
        try withUnsafeTemporaryAllocation(byteCount: Self.maxDecimalBytes, alignment: 1) {
            try body(Bytes(start: $0.baseAddress, count: writeDecimal(to: $0.baseAddress!)))
        }
    }

    /// Writes the number without allocating, and returns its length in bytes.
    func writeDecimal(to start: UnsafeMutableRawPointer) -> Int {
        var length = self < 0 ? 2 : 1
        var rest = magnitude
        while rest >= 10 {
            length += 1
            rest /= 10
        }
        start.storeBytes(of: UInt8(ascii: "-"), as: UInt8.self)
        var position = start + length
        rest = magnitude
        repeat {
            position -= 1
            position.storeBytes(of: UInt8(ascii: "0") + UInt8(rest % 10), as: UInt8.self)
            rest /= 10
        } while rest > 0
        return length
    }
}
