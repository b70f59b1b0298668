internal import COpenSSL

/// The TLS configuration that connections share: certificates and verification rules. It allows only TLS 1.2 or later,
/// with forward secrecy and authenticated encryption.
package final class TLSContext: Sendable {
    package enum Role: Sendable, Hashable {
        case client
        /// With `needsCertificate`, a server that has CAs configured requires a client certificate.
        case server(needsCertificate: Bool)
    }

    private struct Reference: @unchecked Sendable {
        let pointer: OpaquePointer
    }

    private static let ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20"
    /// The TLS 1.3 cipher suites. AES-128 comes first because it is the cheapest.
    private static let ciphersuites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
    /// The size limit of a client's certificate chain.
    static let maxChainBytes = 16 << 10

    package let role: Role
    /// This side's certificate, its chain, and the CAs.
    package let certificates: [Certificate]
    private let reference: Reference
    var pointer: OpaquePointer { reference.pointer }

    /// Loads the certificate, key and CAs from `files`.
    package init(_ files: TLSFiles, role: Role) throws(TLSError) {
        // An application that uses the client library has its own `main`, which does not do this.
        OpenSSL.disableCleanupAtExit()
        self.role = role
        certificates = Certificate.all(in: files)
        ERR_clear_error()
        guard let context = SSL_CTX_new(role == .client ? TLS_client_method() : TLS_server_method()) else {
            throw TLSError("no TLS: \(TLSError.takeReason().text)")
        }
        reference = Reference(pointer: context)
        guard openssl_set_least_version(context, TLS1_2_VERSION) == 1,
            SSL_CTX_set_cipher_list(context, Self.ciphers) == 1,
            SSL_CTX_set_ciphersuites(context, Self.ciphersuites) == 1
        else { throw TLSError("this machine's OpenSSL has no strong ciphers: \(TLSError.takeReason().text)") }
        openssl_forbid_renegotiation(context)
        openssl_forbid_finite_fields(context)
        // Programs that connect for each request can resume their sessions. The tickets' key ends with this context, so
        // no session outlives a change of the certificates.
        openssl_resume_by_tickets(context)
        // An idle connection keeps no buffers.
        openssl_set_mode(context, Int(SSL_MODE_RELEASE_BUFFERS))
        // Make a read return after each TLS record without data, so that floods of such records can be detected.
        openssl_clear_mode(context, Int(SSL_MODE_AUTO_RETRY))
        try load(files)
    }

    deinit { SSL_CTX_free(pointer) }

    private func load(_ files: TLSFiles) throws(TLSError) {
        if role != .client, files.certificate == nil { throw TLSError("a server needs a certificate") }
        try files.load(into: pointer)
        switch role {
        case .client:
            if files.authorities == nil { SSL_CTX_set_default_verify_paths(pointer) }
            SSL_CTX_set_verify(pointer, SSL_VERIFY_PEER, nil)
        case .server(let needsCertificate):
            openssl_choose_protocols(pointer)
            SSL_CTX_set_client_hello_cb(pointer, { session, alert, _ in ClientHello.check(session, alert) }, nil)
            SSL_CTX_ctrl(pointer, SSL_CTRL_SET_MAX_CERT_LIST, Self.maxChainBytes, nil)
            guard let authorities = files.authorities else { return }
            SSL_CTX_set_client_CA_list(pointer, SSL_load_client_CA_file(authorities))
            let must = needsCertificate ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
            SSL_CTX_set_verify(pointer, SSL_VERIFY_PEER | must, nil)
        }
    }

    /// Whether this side's certificate is for a DNS name or an IP address.
    package func isFor(_ host: String) -> Bool {
        guard let certificate = SSL_CTX_get0_certificate(pointer) else { return false }
        defer { ERR_clear_error() }
        return X509_check_ip_asc(certificate, host, 0) == 1 || X509_check_host(certificate, host, 0, 0, nil) == 1
    }
}
