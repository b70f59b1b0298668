internal import COpenSSL

/// A client's TLS without I/O. It shares no code with the server's, and believes every certificate.
final class FuzzTLS {
    struct Options {
        var isVersion12 = false
        var isHTTP2 = false
        /// How many CAs its hello names.
        var authorityCount = 0
        /// The files of the client's certificate.
        var identity: (certificate: String, key: String)?
    }

    private let session: OpaquePointer
    private let (input, output) = (BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()))
    /// What waits for the end of the handshake.
    private var waiting: [UInt8] = []

    init(_ options: Options) {
        let context = SSL_CTX_new(TLS_client_method())
        defer { SSL_CTX_free(context) }
        if options.isVersion12 { SSL_CTX_ctrl(context, SSL_CTRL_SET_MAX_PROTO_VERSION, Int(TLS1_2_VERSION), nil) }
        if options.isHTTP2 { SSL_CTX_set_alpn_protos(context, [2] + Array("h2".utf8), 3) }
        if let identity = options.identity {
            SSL_CTX_use_certificate_chain_file(context, identity.certificate)
            SSL_CTX_use_PrivateKey_file(context, identity.key, SSL_FILETYPE_PEM)
        }
        if options.authorityCount > 0 {
            let names = OPENSSL_sk_new_null()
            for _ in 0..<options.authorityCount { OPENSSL_sk_push(names, UnsafeRawPointer(X509_NAME_new())) }
            SSL_CTX_set0_CA_list(context, names)
        }
        session = SSL_new(context)
        SSL_set_bio(session, input, output)
        SSL_set_connect_state(session)
        SSL_do_handshake(session)
    }

    deinit { SSL_free(session) }

    var isEstablished: Bool { SSL_is_init_finished(session) == 1 }

    func encrypt(_ bytes: [UInt8]) {
        waiting += bytes
        guard isEstablished, !waiting.isEmpty else { return }
        SSL_write(session, waiting, Int32(waiting.count))
        waiting = []
    }

    /// Returns the plaintext, or nil if the server has closed or broken the session.
    func decrypt(_ ciphertext: [UInt8]) -> [UInt8]? {
        BIO_write(input, ciphertext, Int32(ciphertext.count))
        ERR_clear_error()
        var plain: [UInt8] = []
        var record = [UInt8](repeating: 0, count: 1 << 14)
        while true {
            let count = SSL_read(session, &record, Int32(record.count))
            guard count > 0 else {
                guard SSL_get_error(session, count) == SSL_ERROR_WANT_READ else { return plain.isEmpty ? nil : plain }
                encrypt([])
                return plain
            }
            plain += record[..<Int(count)]
        }
    }

    /// What is to be sent.
    func takeCiphertext() -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: BIO_ctrl_pending(output)) { bytes, count in
            count = max(0, Int(BIO_read(output, bytes.baseAddress, Int32(bytes.count))))
        }
    }

    /// Changes the keys of both sides; in TLS 1.2 it asks for a new handshake.
    func updateKeys() {
        guard isEstablished else { return }
        if SSL_key_update(session, SSL_KEY_UPDATE_REQUESTED) != 1 { SSL_renegotiate(session) }
        SSL_do_handshake(session)
    }

    /// Says that nothing follows.
    func close() { SSL_shutdown(session) }
}
