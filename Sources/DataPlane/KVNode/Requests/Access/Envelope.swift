import KVCore
import KVReplica
package import KVWire

/// The payload of a request that a node sends on behalf of a caller. Only members of the cluster may send one.
///
/// ```
/// 0  1                2             6
/// 0  has node's call  grant length  CallerGrant …  request …
/// ```
/// No protobuf message begins with a zero byte, so an envelope that is not opened is a malformed request. The frame
/// keeps the request's method. The transport chooses a connection by that and by the caller.
struct Envelope {
    fileprivate static var headerBytes: Int { 6 }

    /// Whether the forwarding node has assigned the request's call id.
    let hasNodeCall: Bool
    let encodedGrant: UnsafeRawBufferPointer
    let request: UnsafeRawBufferPointer

    @inline(__always)
    static func begins(_ payload: UnsafeRawBufferPointer) -> Bool { payload.count >= headerBytes && payload[0] == 0 }

    init?(_ payload: UnsafeRawBufferPointer) {
        guard Self.begins(payload) else { return nil }
        let end =
            Self.headerBytes + Int(UInt32(littleEndian: payload.loadUnaligned(fromByteOffset: 2, as: UInt32.self)))
        guard end <= payload.count else { return nil }
        hasNodeCall = payload[1] != 0
        encodedGrant = UnsafeRawBufferPointer(rebasing: payload[Self.headerBytes..<end])
        request = UnsafeRawBufferPointer(rebasing: payload[end...])
    }
}

/// A request that is encoded inside an `Envelope`.
struct Enveloped<Request: RequestMessage> {
    let request: Request
    var onBehalfOf = CallerID.unrestricted
    let encodedGrant: [UInt8]
    let hasNodeCall: Bool
}

/// Lets the simulation's checkers look into an envelope.
package protocol EnvelopedRequest {
    var original: any RequestMessage { get }
}

extension Enveloped: EnvelopedRequest {
    var original: any RequestMessage { request }
}

extension Enveloped: RequestMessage {
    typealias Response = Request.Response
    static var method: Method { Request.method }

    var maxEncodedBytes: Int { Envelope.headerBytes + encodedGrant.count + request.maxEncodedBytes }

    func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        bytes.storeBytes(of: 0, as: UInt8.self)
        bytes.storeBytes(of: hasNodeCall ? 1 : 0, toByteOffset: 1, as: UInt8.self)
        bytes.storeBytes(of: UInt32(encodedGrant.count).littleEndian, toByteOffset: 2, as: UInt32.self)
        (bytes + Envelope.headerBytes).copyMemory(from: encodedGrant, byteCount: encodedGrant.count)
        let end = Envelope.headerBytes + encodedGrant.count
        return end + request.encode(to: bytes + end)
    }

    init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) {
        guard let envelope = Envelope(bytes) else { throw RPCError(.invalidArgument, "the payload is not an envelope") }
        request = try Request(decoding: envelope.request)
        encodedGrant = Array(envelope.encodedGrant)
        hasNodeCall = envelope.hasNodeCall
    }
}

extension NodeEnvironment {
    /// Sends a request to another node on behalf of a caller.
    /// - Parameter hasNodeCall: whether this node has assigned the request's call id.
    func forward<Request: RequestMessage>(
        _ request: Request,
        for caller: Caller,
        hasNodeCall: Bool = false,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        // A node's request without an envelope is unrestricted already.
        if caller.id == .unrestricted {
            return send(request, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
        }
        let enveloped = Enveloped(
            request: request,
            onBehalfOf: caller.id,
            encodedGrant: caller.encodedGrant,
            hasNodeCall: hasNodeCall
        )
        send(enveloped, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
    }
}
