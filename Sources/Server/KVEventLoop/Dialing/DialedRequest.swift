internal import KVCore
internal import KVMetadata
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// A request to another node, with its completion handler. One thread at a time owns it.
protocol DialedRequest: AnyObject, Sendable {
    var node: String { get }
    var method: Method { get }
    /// The caller for whom the request is forwarded.
    var caller: CallerID { get }
    /// When the request times out.
    var deadline: LoopTime { get }

    /// Appends the encoded message, and releases it. To be called once.
    func moveMessage(to output: OutputBuffer)

    /// - Parameter result: the response's payload, which is valid only during this call, or the error.
    func complete(_ result: Result<UnsafeRawBufferPointer, RPCError>)
}

/// A `DialedRequest` that encodes a typed message and decodes its typed response.
final class TypedRequest<Request: RequestMessage>: DialedRequest, @unchecked Sendable {
    let node: String
    let deadline: LoopTime
    private var message: Request?
    private let completion: (Result<Request.Response, RPCError>) -> Void

    init(
        _ message: Request,
        to node: String,
        deadline: LoopTime,
        _ completion: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        self.message = message
        self.completion = completion
        self.node = node
        self.deadline = deadline
    }

    var method: Method { Request.method }
    var caller: CallerID { .unrestricted }

    @specialized(where Request == AppendEntriesRequest)
    func moveMessage(to output: OutputBuffer) { message.take()?.append(to: output) }

    @specialized(where Request == AppendEntriesRequest)
    func complete(_ result: Result<UnsafeRawBufferPointer, RPCError>) {
        do throws(RPCError) {
            completion(.success(try Request.Response(decoding: result.get())))
        } catch { completion(.failure(error)) }
    }
}

/// A `DialedRequest` whose payload is encoded already, and whose response is not decoded.
final class ForwardedRequest: DialedRequest, @unchecked Sendable {
    let node: String
    let method: Method
    let caller: CallerID
    let deadline: LoopTime
    private var payload: [UInt8]?
    private let completion: EncodedRequest.Completion

    init(
        _ request: EncodedRequest,
        to node: String,
        deadline: LoopTime,
        _ completion: @escaping EncodedRequest.Completion
    ) {
        method = request.method
        caller = request.onBehalfOf
        payload = request.payload
        self.completion = completion
        self.node = node
        self.deadline = deadline
    }

    func moveMessage(to output: OutputBuffer) { payload.take()?.withUnsafeBytes(output.append) }

    func complete(_ result: Result<UnsafeRawBufferPointer, RPCError>) { completion(result) }
}

/// A request with its outcome, whose completion has yet to run.
struct EndedRequest: Sendable {
    let request: any DialedRequest
    let result: Result<[UInt8], RPCError>

    func complete() {
        switch result {
        case .success(let payload): payload.withUnsafeBytes { request.complete(.success($0)) }
        case .failure(let error): request.complete(.failure(error))
        }
    }
}

/// A request that the first loop sends for another loop. Its completion still runs in that other loop.
final class HandedOverRequest: DialedRequest {
    private let request: any DialedRequest
    private let origin: ReturnedRequests

    init(_ request: any DialedRequest, returningTo origin: ReturnedRequests) {
        self.request = request
        self.origin = origin
    }

    var node: String { request.node }
    var method: Method { request.method }
    var caller: CallerID { request.caller }
    var deadline: LoopTime { request.deadline }

    func moveMessage(to output: OutputBuffer) { request.moveMessage(to: output) }

    func complete(_ result: Result<UnsafeRawBufferPointer, RPCError>) {
        origin.add(EndedRequest(request: request, result: result.map { Array($0) }))
    }
}

/// The requests that a loop has handed over, and that have ended since.
final class ReturnedRequests: Sendable {
    private let requests = Mutex<[EndedRequest]>([])
    private let mailbox: LoopMailbox
    private let dialer: Dialer

    init(to mailbox: LoopMailbox, of dialer: Dialer) {
        self.mailbox = mailbox
        self.dialer = dialer
    }

    func add(_ request: EndedRequest) {
        requests.withLock { $0.append(request) }
        dialer.revision.add(1, ordering: .releasing)
        mailbox.wake()
    }

    func take() -> [EndedRequest] { requests.withLock { exchange(&$0, with: []) } }
}
