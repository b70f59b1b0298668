import CLinux
import KVCore

/// A hash of a write request's contents, by which a shard distinguishes a retry from a different request with the same
/// id (rule S5 of docs/internals/replication.md).
///
/// Generated code adds every field that kv.proto does not mark as `per_attempt`. All nodes compute the same hash, also
/// those of neighbouring releases. It detects accidental reuse of an id by its caller.
struct RequestDigest: BitwiseCopyable {
    private var state: UInt64 = 0

    /// A digest that matches every request. It is used for a write that arrived without an id.
    static var unknown: RequestDigest { RequestDigest() }

    private init() {}

    init(_ mutation: Mutation, call: CallID) {
        state = call.began
        mutation.add(to: &self)
        state |= 1
    }

    func matches(_ other: RequestDigest) -> Bool { state == other.state || state == 0 || other.state == 0 }

    /// Adds a field, unless it has its default value.
    @inline(__always)
    mutating func add(_ bytes: UnsafeRawBufferPointer, field: UInt64) {
        add(bytes.count &<< 32 | Int(linux_crc32c(0, bytes.baseAddress, bytes.count)), field: field)
    }

    @inline(__always)
    mutating func add(_ number: some FixedWidthInteger, field: UInt64) {
        if number != 0 { mix(UInt64(truncatingIfNeeded: number) ^ field &<< 58) }
    }

    /// Adds the start of a message, of a choice, or of an element of a list.
    @inline(__always)
    mutating func add(tag: Int) { mix(UInt64(truncatingIfNeeded: tag)) }

    @inline(__always)
    private mutating func mix(_ word: UInt64) {
        let product = (state ^ word).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        state = product.high ^ product.low
    }
}
