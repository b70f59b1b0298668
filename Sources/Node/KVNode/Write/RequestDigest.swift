import CKeyValueProto
import CLinux
import CProtobufC
import KVCore

/// A hash of a write request's contents, by which a shard distinguishes a retry from a different request with the same
/// id (rule S5 of docs/replication.md).
///
/// It omits the fields that may differ between attempts: the number of the replica list (view) that the caller knows,
/// and a Lock's wait and ticket. All nodes compute the same hash. It detects accidental reuse of an id by its caller.
struct RequestDigest: BitwiseCopyable {
    private var state: UInt64 = 0

    /// A digest that matches every request. It is used for a write that arrived without an id.
    static var unknown: RequestDigest { RequestDigest() }

    private init() {}

    init(_ mutation: Mutation, call: CallID) {
        state = call.began
        add(mutation)
        state |= 1
    }

    func matches(_ other: RequestDigest) -> Bool { state == other.state || state == 0 || other.state == 0 }

    mutating func add(_ mutation: Mutation) {
        switch mutation {
        case .set(let it):
            add(kind: 1, it.pointee.key, it.pointee.with_version, it.pointee.with_old_value, it.pointee.keep_ttl)
            add(it.pointee.value)
            add(it.pointee.ttl_ms)
            add(it.pointee.condition)
        case .delete(let it):
            add(kind: 2, it.pointee.key, it.pointee.with_old_value)
            add(it.pointee.condition)
        case .increment(let it):
            add(kind: 3, it.pointee.key)
            add(it.pointee.amount)
            add(it.pointee.ttl_ms)
            if it.pointee.bound_case == KV__INCREMENT_REQUEST__BOUND_LIMIT { add(it.pointee.limit) }
        case .touch(let it):
            add(kind: 4, it.pointee.key, it.pointee.with_value)
            add(it.pointee.ttl_ms)
            add(it.pointee.slack_ms)
            add(it.pointee.condition)
        case .lock(let it, _):
            add(kind: 5, it.pointee.key)
            add(it.pointee.owner)
            add(it.pointee.ttl_ms)
        case .get(let it): add(kind: 6, it.pointee.key, it.pointee.metadata_only)
        case .run(let executor): executor.takeUnretainedValue().add(to: &self)
        case .transact(let it): it.pointee.add(to: &self)
        }
    }

    @inline(__always)
    mutating func add(_ condition: UnsafeMutablePointer<Kv__Condition>?) {
        guard let condition else { return }
        add(condition.pointee.test_case.rawValue)
        if condition.pointee.test_case == KV__CONDITION__TEST_VERSION { add(condition.pointee.version) }
        if condition.pointee.test_case == KV__CONDITION__TEST_VALUE { add(condition.pointee.value) }
    }

    @inline(__always)
    mutating func add(_ bytes: ProtobufCBinaryData) {
        add(bytes.len &<< 32 | Int(linux_crc32c(0, bytes.data, bytes.len)))
    }

    @inline(__always)
    mutating func add(_ number: some FixedWidthInteger) {
        let product = (state ^ UInt64(truncatingIfNeeded: number)).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        state = product.high ^ product.low
    }

    /// Hashes an operation's kind, its key, and up to three Boolean fields.
    @inline(__always)
    private mutating func add(
        kind: Int32,
        _ key: ProtobufCBinaryData,
        _ first: Int32 = 0,
        _ second: Int32 = 0,
        _ third: Int32 = 0
    ) {
        add(key)
        add(kind &<< 3 | first &<< 2 | second &<< 1 | third)
    }
}
