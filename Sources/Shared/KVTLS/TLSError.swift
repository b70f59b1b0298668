internal import COpenSSL

/// A one-line description of unusable TLS files or a failed TLS connection. In the messages, "it" is the peer.
package struct TLSError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

extension TLSError {
    package static let notTLS = TLSError("the peer does not use TLS")

    package static func wrongName(expected: String) -> TLSError { TLSError("its certificate is not for \(expected)") }

    /// Returns the oldest error in this thread's OpenSSL error queue, which is the root cause, and clears the queue.
    static func takeReason() -> (number: Int32, text: String) {
        let code = ERR_get_error()
        ERR_clear_error()
        if code == 0 { return (0, "OpenSSL gives no reason") }
        let number = ERR_GET_REASON(code)
        if let text = ERR_reason_error_string(code) { return (number, String(cString: text)) }
        return (0, String(cString: strerror(number)))
    }

    /// The error for a fatal alert from the peer (RFC 8446, 6.2).
    static func ofAlert(_ number: Int32) -> TLSError {
        switch number {
        case 42, 43, 46: TLSError("the peer rejected the local certificate")
        case 44: TLSError("the peer rejected the local certificate: revoked")
        case 45: TLSError("the peer rejected the local certificate: expired")
        case 48: TLSError("the peer rejected the local certificate: unknown CA")
        case 116: TLSError("the peer requires a client certificate")
        case 40, 70, 71: TLSError("the peer has no protocol version or cipher in common with this side")
        default: TLSError("the peer ended TLS with alert \(number)")
        }
    }
}
