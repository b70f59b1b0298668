internal import COpenSSL

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// The paths of the PEM files that configure TLS for a client or a server.
package struct TLSFiles: Sendable, Hashable {
    private static let maxFileBytes = 1 << 20

    /// The local certificate, followed by any intermediate certificates. Only a client may leave it nil.
    package var certificate: String?
    /// The certificate's private key, or nil if it is in the certificate's file.
    package var key: String?
    /// The CAs that may sign the peer's certificate. If it is nil, a server requests no client certificate, and a
    /// client uses the system's trust store.
    package var authorities: String?

    package init(certificate: String? = nil, key: String? = nil, authorities: String? = nil) {
        self.certificate = certificate
        self.key = key
        self.authorities = authorities
    }

    /// Loads the files into an `SSL_CTX`.
    package func load(into context: OpaquePointer) throws(TLSError) {
        for case let path? in [certificate, key, authorities] { try Self.requireBounded(path) }
        // Keep OpenSSL from prompting at the terminal for a key's password.
        SSL_CTX_set_default_passwd_cb(context) { _, _, _, _ in 0 }
        if let certificate {
            try check(SSL_CTX_use_certificate_chain_file(context, certificate), "the certificate \(certificate)")
            let keyFile = key ?? certificate
            let result = SSL_CTX_use_PrivateKey_file(context, keyFile, SSL_FILETYPE_PEM)
            if result != 1 && key == nil {
                ERR_clear_error()
                throw TLSError("\(certificate) has no usable private key: also specify the key file")
            }
            try check(result, "the private key \(keyFile)")
            try check(SSL_CTX_check_private_key(context), "the private key \(keyFile) for \(certificate)")
        } else if let key {
            throw TLSError("the private key \(key) needs its certificate")
        }
        if let authorities {
            try check(SSL_CTX_load_verify_file(context, authorities), "the CA file \(authorities)")
            // Trust an intermediate CA without its root. Requiring the root would admit all other CAs below that root.
            X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), UInt(X509_V_FLAG_PARTIAL_CHAIN))
        }
    }

    private func check(_ result: Int32, _ what: String) throws(TLSError) {
        if result == 1 { return }
        let reason = TLSError.takeReason()
        let isAboutContent = ![0, X509_R_KEY_VALUES_MISMATCH, X509_R_KEY_TYPE_MISMATCH].contains(reason.number)
        throw TLSError(
            "\(what) cannot be used: \(reason.text)\(isAboutContent ? " (expected PEM, in UTF-8 with LF or CRLF)" : "")"
        )
    }

    /// OpenSSL would search a file of any length for a certificate.
    private static func requireBounded(_ path: String) throws(TLSError) {
        var file = stat()
        guard stat(path, &file) == 0 else { return }
        if file.st_mode & S_IFMT != S_IFREG { throw TLSError("\(path) is not a regular file") }
        if file.st_size > maxFileBytes { throw TLSError("\(path) is larger than \(maxFileBytes >> 20) MiB") }
    }
}
