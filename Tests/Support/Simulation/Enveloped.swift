internal import KVCore
internal import KVMetadata
internal import KVNode
internal import KVServerProtocol
internal import KVWire

/// Lets the checkers look into an envelope.
protocol EnvelopedRequest {
    var original: any RequestMessage { get }
    var onBehalfOf: CallerID { get }
}

/// A request that a node forwards in an `Envelope`. Its recipient gets the bytes that the node has sent.
struct Enveloped<Request: RequestMessage>: RequestMessage, EnvelopedRequest {
    typealias Response = Request.Response
    static var method: Method { Request.method }

    let original: any RequestMessage
    var onBehalfOf = CallerID.unrestricted
    private let payload: [UInt8]

    init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) {
        guard let envelope = Envelope(bytes) else { throw RPCError(.invalidArgument, "the payload is not an envelope") }
        original = try Request(decoding: envelope.request)
        payload = Array(bytes)
    }

    var maxEncodedBytes: Int { payload.count }

    func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        bytes.copyMemory(from: payload, byteCount: payload.count)
        return payload.count
    }
}

extension SimulatedEnvironment {
    private static let forwardedTypes: [any RequestMessage.Type] = [
        GetRequest.self, SetRequest.self, DeleteRequest.self, IncrementRequest.self, TouchRequest.self,
        TransactRequest.self, LockRequest.self, RunRequest.self, GetShardContentsRequest.self, ScanRequest.self,
        WatchRequest.self, GetStatusRequest.self, GetTopRequest.self, GetPlanRequest.self, RaiseVersionsRequest.self,
        RecoverRequest.self,
    ]

    /// Decodes the request, because the network's faults and the checkers select messages by their contents.
    func send(
        _ request: EncodedRequest,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping EncodedRequest.Completion
    ) {
        func transmit(_ message: some RequestMessage) {
            send(message, to: node, timeoutMilliseconds: timeoutMilliseconds) { result in
                switch result {
                case .success(let response): response.encoded().withUnsafeBytes { completion(.success($0)) }
                case .failure(let error): completion(.failure(error))
                }
            }
        }
        func transmit<Request: RequestMessage>(as _: Request.Type) throws(RPCError) {
            guard request.onBehalfOf != .unrestricted else { return transmit(try Request(decoding: request.payload)) }
            var enveloped = try Enveloped<Request>(decoding: request.payload)
            enveloped.onBehalfOf = request.onBehalfOf
            transmit(enveloped)
        }
        guard let type = Self.forwardedTypes.first(where: { $0.method == request.method }) else {
            preconditionFailure("add the request of \(request.method.name) to forwardedTypes")
        }
        do throws(RPCError) { try transmit(as: type) } catch {
            preconditionFailure("a node has forwarded a malformed request: \(error)")
        }
    }
}
