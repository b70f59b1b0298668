/// The transport through which the cluster's components send a request to a node by its name.
package protocol RequestSender: Sendable {
    /// Sends `request` and waits for the answer, for `timeoutMilliseconds` at the most (then: DEADLINE_EXCEEDED).
    /// Throws UNAVAILABLE when the node can't be reached, or the connection ends before the answer.
    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32
    ) async throws(RPCError) -> Request.Response

    /// The callback form of `send`. `completion` is called once, on any thread, perhaps before this returns.
    /// - Returns: a function that cancels the request; it does nothing once the request has ended.
    func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void
}

extension RequestSender {
    package func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        startInTask(request, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
    }

    /// Implements `start` by awaiting `send` in a new task.
    package func startInTask<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let task = Task {
            do throws(RPCError) {
                completion(.success(try await send(request, to: node, timeoutMilliseconds: timeoutMilliseconds)))
            } catch { completion(.failure(error)) }
        }
        return { task.cancel() }
    }
}
