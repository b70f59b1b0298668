/// Decides which calls a server executes that each bring their proof with them, as those of gRPC do. Owned by one
/// thread.
package protocol CallGuard: AnyObject {
    /// - Parameters:
    ///   - token: what the call shows; nil = nothing, and its connection's certificate counts.
    ///   - names: those of that certificate; empty = there is none.
    /// - Returns: nil = it may be executed.
    func refusal(of method: Method, token: [UInt8]?, connection: UInt64, names: [String]) -> RPCError?
}
