internal import COpenSSL

/// Limits the size of a ClientHello before OpenSSL parses its extensions. For each list entry in an extension, OpenSSL
/// keeps an object of up to forty times the entry's size until the connection closes.
enum ClientHello {
    /// The size limit of a ClientHello. A typical one has 0.5 KiB, or 2 KiB with post-quantum keys.
    static let maxBytes = 8 << 10
    /// The size limit of each extension that lists names: OCSP responders and certificate authorities.
    static let maxNamesBytes = 1 << 10
    private static let listsOfNames = [TLSEXT_TYPE_status_request, TLSEXT_TYPE_certificate_authorities]

    /// Rejects an oversized ClientHello. It serves as OpenSSL's `SSL_client_hello_cb_fn` callback.
    static func check(_ session: OpaquePointer?, _ alert: UnsafeMutablePointer<Int32>?) -> Int32 {
        if fits(session) { return SSL_CLIENT_HELLO_SUCCESS }
        alert?.pointee = SSL_AD_ILLEGAL_PARAMETER
        return SSL_CLIENT_HELLO_ERROR
    }

    private static func fits(_ session: OpaquePointer?) -> Bool {
        var types: UnsafeMutablePointer<Int32>?
        var count = 0
        guard SSL_client_hello_get1_extensions_present(session, &types, &count) == 1 else { return false }
        defer { CRYPTO_free(types, nil, 0) }
        var bytes = SSL_client_hello_get0_ciphers(session, nil)
        for type in UnsafeBufferPointer(start: types, count: count) {
            var length = 0
            SSL_client_hello_get0_ext(session, UInt32(type), nil, &length)
            if length > maxNamesBytes && listsOfNames.contains(type) { return false }
            bytes += length
        }
        return bytes <= maxBytes
    }
}
