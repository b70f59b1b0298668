/// Whether a stored record holds a value or marks a deletion.
public enum RecordKind: UInt8, Sendable {
    /// The key has a value. Its deadline may have passed: only the shard's primary expires a value.
    case live = 0
    /// A tombstone: the key was deleted or has expired. It keeps an older record from coming back.
    case deleted = 1
}
