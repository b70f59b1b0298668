import KVRedisCommands

/// Selects the values of one Redis type for a Scan.
struct RedisTypeFilter {
    /// How much of a value shows its type.
    static var headerBytes: Int { ValueType.headerBytes }

    private let type: ValueType

    /// Returns nil unless TYPE can reply with this name.
    init?(name: String) {
        guard !name.isEmpty, let type = ValueType.named(name) else { return nil }
        self.type = type
    }

    func includes(_ value: UnsafeRawBufferPointer) -> Bool { ValueType.split(value).type == type }
}
