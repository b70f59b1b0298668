import KVCore
import KVWire

/// A method that is off the hot path, and so may allocate while it decodes and answers a request. Its initializer from
/// a `Method` is generated.
struct ColdMethod {
    /// The size limit of a method's requests, which bounds the time to decode one.
    enum Size {
        /// A few numbers and names.
        case small
        /// A request that may also hold a key, or some data for each shard.
        case medium
        /// A request that may hold a key and a watch cursor, or a shard map.
        case large
    }

    let size: Size
    let decode: (UnsafeRawBufferPointer) throws(RPCError) -> ColdRequest

    /// Checks the size of a payload, and decodes it.
    func request(from payload: UnsafeRawBufferPointer, _ limits: Limits) throws(RPCError) -> ColdRequest {
        let maxBytes =
            switch size {
            case .small: 2048
            case .medium: 64 << 10 + limits.maxKeyBytes
            case .large: limits.maxPayloadBytes
            }
        guard payload.count <= maxBytes else {
            let message = "request too large: \(payload.count) bytes (limit \(maxBytes) for this method)"
            throw RPCError(.resourceExhausted, message, reason: .tooLarge)
        }
        return try decode(payload)
    }
}
