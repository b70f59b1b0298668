import KVCore
import KVReplica
import KVServerProtocol
import KVWire

/// The payload of a request that a node sends on behalf of a caller. Only members of the cluster may send one.
///
/// ```
/// 0  1                2             6
/// 0  has node's call  grant length  CallerGrant …  request …
/// ```
/// No protobuf message begins with a zero byte, so an envelope that is not opened is a malformed request. The frame
/// keeps the request's method. The transport chooses a connection by that and by the caller.
package struct Envelope {
    private static var headerBytes: Int { 6 }

    /// Whether the forwarding node has assigned the request's call id.
    let hasNodeCall: Bool
    let encodedGrant: UnsafeRawBufferPointer
    package let request: UnsafeRawBufferPointer

    @inline(__always)
    static func begins(_ payload: UnsafeRawBufferPointer) -> Bool { payload.count >= headerBytes && payload[0] == 0 }

    package init?(_ payload: UnsafeRawBufferPointer) {
        guard Self.begins(payload) else { return nil }
        let end =
            Self.headerBytes + Int(UInt32(littleEndian: payload.loadUnaligned(fromByteOffset: 2, as: UInt32.self)))
        guard end <= payload.count else { return nil }
        hasNodeCall = payload[1] != 0
        encodedGrant = UnsafeRawBufferPointer(rebasing: payload[Self.headerBytes..<end])
        request = UnsafeRawBufferPointer(rebasing: payload[end...])
    }

    /// The most bytes that `begin` appends.
    static func bytes(for caller: Caller) -> Int { headerBytes + caller.encodedGrant.count }

    /// Appends the bytes that precede the request. A node's request without an envelope is unrestricted already, so
    /// such a caller needs none.
    static func begin(for caller: Caller, hasNodeCall: Bool = false, in payload: inout [UInt8]) {
        if caller.id == .unrestricted { return }
        let grant = caller.encodedGrant
        let header = UInt64(grant.count) << 16 | (hasNodeCall ? 1 : 0) << 8
        withUnsafeBytes(of: header.littleEndian) { payload.append(contentsOf: $0.prefix(headerBytes)) }
        payload.append(contentsOf: grant)
    }
}

extension EncodedRequest {
    /// Encodes a request that a node sends on behalf of a caller.
    init<Request: RequestMessage>(_ request: Request, for caller: Caller) {
        var payload: [UInt8] = []
        Envelope.begin(for: caller, in: &payload)
        payload.append(encoding: request)
        self.init(method: Request.method, onBehalfOf: caller.id, payload: payload)
    }
}

extension NodeEnvironment {
    /// Sends a request to another node on behalf of a caller, and decodes the response.
    func forward<Request: RequestMessage>(
        _ request: Request,
        for caller: Caller,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        send(EncodedRequest(request, for: caller), to: node, timeoutMilliseconds: timeoutMilliseconds) { result in
            completion(Result { () throws(RPCError) in try Request.Response(decoding: result.get()) })
        }
    }
}
