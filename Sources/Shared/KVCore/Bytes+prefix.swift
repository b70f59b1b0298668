extension UnsafeRawBufferPointer {
    /// Whether the first bytes are those of `prefix`.
    @inlinable
    public func begins(with prefix: [UInt8]) -> Bool {
        guard count >= prefix.count else { return false }
        var index = 0
        while index < prefix.count, self[index] == prefix[index] { index += 1 }
        return index == prefix.count
    }
}
