package import KVMetadata
package import KVWire

/// Lets a port, such as the gRPC port, identify its caller without an Authenticate request. The handler still checks
/// the permissions of every request, so a port that never presents a token cannot bypass them. Only one thread may use
/// it.
package protocol Authenticator: AnyObject {
    /// Sets the token for the connection's next requests.
    /// - Parameter token: the caller's token, or nil to identify the caller by its certificate.
    func present(token: [UInt8]?, on connection: UInt64)

    /// Whether the connection's current token or certificate is valid.
    func isKnown(_ connection: UInt64) -> Bool

    /// The name and the permissions of the connection's caller, or nil if it is not known.
    func grant(of connection: UInt64) -> CallerGrant?

    /// Counts calls that have ended, for the metric of the connection's token.
    func count(calls: Int, on connection: UInt64)

    /// Logs a call that the port refuses without reading it, because its caller is not authenticated.
    /// Returns the error to send.
    func refuse(_ method: Method, on connection: UInt64) -> RPCError
}
