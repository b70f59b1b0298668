/// The outcome of a request whose caller may stop waiting early: the response, or a way to get it later.
package enum Attempt<Response: Message>: Sendable {
    /// Registers a completion handler, and returns a function that cancels the request. Call it only once. The handler
    /// may run immediately, and on any thread.
    package typealias Late =
        @Sendable (_ completion: @escaping @Sendable (Result<Response, RPCError>) -> Void) -> @Sendable () -> Void

    case answered(Response)
    /// The response has not arrived yet.
    case late(Late)
}
