internal import KVCore
internal import KVWire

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
    let caller: CallerID
    let deadline: LoopTime
    private var message: Request?
    private let completion: (Result<Request.Response, RPCError>) -> Void

    init(
        _ message: Request,
        to node: String,
        deadline: LoopTime,
        _ completion: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        caller = message.onBehalfOf
        self.message = message
        self.completion = completion
        self.node = node
        self.deadline = deadline
    }

    var method: Method { Request.method }

    func moveMessage(to output: OutputBuffer) { message.take()?.append(to: output) }

    func complete(_ result: Result<UnsafeRawBufferPointer, RPCError>) {
        do throws(RPCError) {
            completion(.success(try Request.Response(decoding: result.get())))
        } catch { completion(.failure(error)) }
    }
}
