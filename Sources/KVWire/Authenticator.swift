/// Lets a port say who is calling, in the place of an Authenticate request. It allows nothing: the handler checks
/// each request itself, so the callers of a port that never uses it are refused. Owned by one thread.
package protocol Authenticator: AnyObject {
    /// Sets the token for the connection's next requests.
    /// - Parameter token: nil = the connection's certificate counts.
    func present(token: [UInt8]?, on connection: UInt64)

    /// Whether the server knows the connection's present token or certificate.
    func isKnown(_ connection: UInt64) -> Bool

    /// Counts and logs a call that the port refuses without reading it, because its caller is not known.
    func refuse(_ method: Method, on connection: UInt64) -> RPCError
}
