/// Converts between 64-bit words and their little-endian bytes.
extension [UInt64] {
    /// Decodes the words, ignoring trailing bytes that do not fill a word.
    package init(littleEndian bytes: UnsafeRawBufferPointer) {
        self.init(unsafeUninitializedCapacity: bytes.count / 8) { words, count in
            count = bytes.count / 8
            UnsafeMutableRawBufferPointer(words).copyMemory(
                from: UnsafeRawBufferPointer(rebasing: bytes[..<(count * 8)])
            )
            for index in 0..<count { words[index] = UInt64(littleEndian: words[index]) }
        }
    }

    package var littleEndianBytes: [UInt8] { map { $0.littleEndian }.withUnsafeBytes { [UInt8]($0) } }
}
