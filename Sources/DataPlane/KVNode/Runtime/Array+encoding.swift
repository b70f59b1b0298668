import KVWire

extension [UInt8] {
    /// Appends an encoded message.
    @inline(__always)
    mutating func append(encoding message: some Message) {
        let start = count
        append(contentsOf: repeatElement(0, count: message.maxEncodedBytes))
        let end = start + withUnsafeMutableBytes { message.encode(to: $0.baseAddress! + start) }
        removeLast(count - end)
    }
}
