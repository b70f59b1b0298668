internal import CNghttp2
internal import Glibc
internal import KVServerProtocol
internal import KVWire

/// Constant header fields. Their memory is never freed, so nghttp2 need not copy them.
struct FixedFields: @unchecked Sendable {
    let fields: UnsafeBufferPointer<nghttp2_nv>

    static let response = FixedFields([(":status", "200"), ("content-type", "application/grpc")])
    static let trailers = FixedFields([("grpc-status", "0")])
    /// The response to a request that is not gRPC: 415 Unsupported Media Type.
    static let notGRPC = FixedFields([(":status", "415")])
    /// The whole response to a call that is shed.
    static let overloaded = FixedFields(Overload.error.trailersOnlyResponse)
    static let late = FixedFields(RPCError.lateCall.trailersOnlyResponse)

    private init(_ pairs: [(name: String, value: String)]) {
        let flags = UInt8(NGHTTP2_NV_FLAG_NO_COPY_NAME.rawValue | NGHTTP2_NV_FLAG_NO_COPY_VALUE.rawValue)
        let fields = UnsafeMutableBufferPointer<nghttp2_nv>.allocate(capacity: pairs.count)
        for (index, (name, value)) in pairs.enumerated() {
            fields.initializeElement(
                at: index,
                to: nghttp2_nv(
                    name: UnsafeMutableRawPointer(strdup(name)).assumingMemoryBound(to: UInt8.self),
                    value: UnsafeMutableRawPointer(strdup(value)).assumingMemoryBound(to: UInt8.self),
                    namelen: name.utf8.count,
                    valuelen: value.utf8.count,
                    flags: flags
                )
            )
        }
        self.fields = UnsafeBufferPointer(fields)
    }
}

/// Calls `body` with the header fields in nghttp2's format. They are valid only during the call.
func withFields<Result>(
    _ pairs: [(name: String, value: String)],
    _ body: (UnsafeBufferPointer<nghttp2_nv>) -> Result
) -> Result {
    var text = pairs.flatMap { Array($0.name.utf8) + Array($0.value.utf8) }
    return text.withUnsafeMutableBufferPointer { text in
        var start = text.baseAddress!
        let fields = pairs.map { pair in
            let name = start
            let value = start + pair.name.utf8.count
            start = value + pair.value.utf8.count
            return nghttp2_nv(
                name: name,
                value: value,
                namelen: value - name,
                valuelen: start - value,
                flags: UInt8(NGHTTP2_NV_FLAG_NONE.rawValue)
            )
        }
        return fields.withUnsafeBufferPointer(body)
    }
}
