internal import COpenSSL

/// The TLS state of one connection. It encrypts and decrypts buffers, and does no I/O. One thread at a time may use it.
///
/// Outgoing bytes are appended to a `CipherBuffer`. Send them even after a failure: they hold the alert for the peer.
package struct TLSSession: ~Copyable {
    /// The maximum size of an encrypted TLS record. A record is buffered until it is complete.
    package static let recordBytes = 16384 + 256 + 5
    /// The maximum number of records without data, such as key updates, in one read. Each costs as much as many data
    /// records.
    private static let maxEmptyRecords = 16

    let session: OpaquePointer
    private let exchange: UnsafeMutablePointer<TLSExchange>
    private let expectedName: String?
    /// Whether the handshake is complete.
    package private(set) var isEstablished = false
    /// Whether the peer has sent close_notify.
    package private(set) var isClosed = false
    /// An upper bound on the received bytes that OpenSSL buffers and has not yet returned as plaintext.
    package private(set) var heldBytes = 0
    /// The number of bytes that an incomplete record still needed after the last `decrypt`.
    package private(set) var missingBytes = 0
    /// The cost of the last `decrypt`, in units of one data record.
    package private(set) var work = 0
    private var receivedInHandshake = 0

    /// An estimate of the memory that a server's unfinished handshake uses. OpenSSL allocates a message's buffer as
    /// soon as its length is announced, and a ClientHello or a certificate chain may be long. Once parsed, a message
    /// may take 48 times its size.
    package var handshakeBytes: Int {
        let state = SSL_get_state(session)
        let mayBeLong = state == TLS_ST_SR_CLNT_HELLO || state == TLS_ST_SR_CERT
        return max(mayBeLong ? 192 << 10 : 64 << 10, 48 * min(receivedInHandshake, 24 << 10))
    }

    /// - Parameters:
    ///   - expectedName: the DNS name or IP address that a server's certificate must be for.
    ///   - isHTTP2: whether a server negotiates HTTP/2, and no other protocol, by ALPN.
    package init(_ context: TLSContext, expectedName: String? = nil, isHTTP2: Bool = false) {
        exchange = .allocate(capacity: 1)
        exchange.initialize(to: TLSExchange())
        self.expectedName = expectedName
        guard let session = SSL_new(context.pointer), let bio = TLSExchange.makeBIO(exchange) else {
            preconditionFailure("out of memory for a TLS connection")
        }
        self.session = session
        SSL_set_bio(session, bio, bio)
        if isHTTP2 { openssl_mark_http2(session) }
        guard context.role == .client else {
            SSL_set_accept_state(session)
            return
        }
        SSL_set_connect_state(session)
        guard let expectedName else { return }
        let rules = SSL_get0_param(session)
        if X509_VERIFY_PARAM_set1_ip_asc(rules, expectedName) == 1 { return }
        ERR_clear_error()
        X509_VERIFY_PARAM_set_hostflags(rules, UInt32(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS))
        guard X509_VERIFY_PARAM_set1_host(rules, expectedName, 0) == 1,
            openssl_set_server_name(session, expectedName) == 1
        else { preconditionFailure("out of memory for a TLS connection") }
    }

    deinit {
        SSL_free(session)
        exchange.deallocate()
    }

    /// Starts a client's handshake, and appends its ClientHello to `answer`.
    /// - Parameter mark: a word of up to 255 bytes that the hello shows in the clear, as the name of a protocol (ALPN).
    package mutating func start(mark: String = "", answer: CipherBuffer) throws(TLSError) {
        if !mark.isEmpty {
            let protocols = [UInt8(mark.utf8.count)] + mark.utf8
            SSL_set_alpn_protos(session, protocols, UInt32(protocols.count))
        }
        _ = try exchanging(UnsafeRawBufferPointer(start: nil, count: 0), answer) { session throws(TLSError) in
            try session.shakeHands()
        }
    }

    /// Decrypts the received bytes, and advances the handshake. Messages for the peer are appended to `answer`.
    /// - Parameter room: the buffer for the plaintext, of at least `heldBytes + arrived.count` bytes.
    /// - Returns: how many bytes are in `room` now.
    package mutating func decrypt(
        _ arrived: UnsafeRawBufferPointer,
        into room: UnsafeMutableRawBufferPointer,
        answer: CipherBuffer
    ) throws(TLSError) -> Int {
        precondition(room.count >= heldBytes + arrived.count, "what was received may not fit")
        work = 0
        if !isEstablished { receivedInHandshake += arrived.count }
        return try exchanging(arrived, answer) { session throws(TLSError) in
            let isOpen = if session.isEstablished { true } else { try session.shakeHands() }
            let count = isOpen ? try session.read(into: room) : 0
            session.heldBytes = min((count > 0 ? 0 : session.heldBytes) + arrived.count, Self.recordBytes)
            session.missingBytes = session.exchange.pointee.missingBytes
            return count
        }
    }

    package mutating func encrypt(_ bytes: UnsafeRawBufferPointer, to output: CipherBuffer) throws(TLSError) {
        guard let base = bytes.baseAddress, bytes.count > 0 else { return }
        try exchanging(UnsafeRawBufferPointer(start: nil, count: 0), output) { session throws(TLSError) in
            var written = 0
            while written < bytes.count {
                let count = SSL_write(session.session, base + written, Int32(clamping: bytes.count - written))
                guard count > 0 else { throw session.failure() }
                written += Int(count)
            }
        }
    }

    /// Appends close_notify to `output`, if the handshake is complete. Nothing can be encrypted afterwards.
    package mutating func close(to output: CipherBuffer) {
        guard isEstablished else { return }
        _ = try? exchanging(UnsafeRawBufferPointer(start: nil, count: 0), output) { SSL_shutdown($0.session) }
        ERR_clear_error()
    }

    private mutating func exchanging<Result>(
        _ input: UnsafeRawBufferPointer,
        _ output: CipherBuffer,
        _ body: (inout TLSSession) throws(TLSError) -> Result
    ) throws(TLSError) -> Result {
        exchange.pointee = TLSExchange(input: input, output: .passUnretained(output))
        defer { exchange.pointee = TLSExchange() }
        return try body(&self)
    }

    private mutating func shakeHands() throws(TLSError) -> Bool {
        ERR_clear_error()
        let result = SSL_do_handshake(session)
        isEstablished = result == 1
        if !isEstablished && SSL_get_error(session, result) != SSL_ERROR_WANT_READ { throw failure() }
        // A resumed session skips the check of the client's certificate, and could be resumed again for ever.
        if isEstablished, SSL_session_reused(session) == 1, let certificate = SSL_get0_peer_certificate(session),
            X509_cmp_current_time(X509_get0_notAfter(certificate)) <= 0
        {
            isEstablished = false
            throw TLSError("its certificate has expired")
        }
        return isEstablished
    }

    /// Decrypts all complete records of the input, and returns the number of plaintext bytes.
    private mutating func read(into room: UnsafeMutableRawBufferPointer) throws(TLSError) -> Int {
        var count = 0
        var emptyRecords = 0
        while !isClosed && (!exchange.pointee.input.isEmpty || SSL_pending(session) > 0) {
            let read = SSL_read(session, room.baseAddress! + count, Int32(clamping: room.count - count))
            if read > 0 {
                count += Int(read)
                work += 1
                continue
            }
            switch SSL_get_error(session, read) {
            // Reject renegotiation early. OpenSSL would allocate memory for the whole second hello before refusing it.
            case SSL_ERROR_WANT_READ where SSL_in_init(session) == 1 && SSL_version(session) == TLS1_2_VERSION:
                throw TLSError("the peer started a second handshake: turn renegotiation off")
            case SSL_ERROR_WANT_READ where exchange.pointee.input.isEmpty: return count
            case SSL_ERROR_WANT_READ:
                emptyRecords += 1
                work += 8
                if emptyRecords > Self.maxEmptyRecords { throw TLSError("the peer sent too many records without data") }
            case SSL_ERROR_ZERO_RETURN: isClosed = true
            default: throw failure()
            }
        }
        return count
    }

    // MARK: The other side

    /// The DNS names in the peer's verified certificate. It is empty if the peer has presented no certificate.
    package var peerNames: [String] {
        guard isEstablished, let certificate = SSL_get1_peer_certificate(session) else { return [] }
        defer { X509_free(certificate) }
        return CertificateNames.dnsNames(of: certificate)
    }

    private func failure() -> TLSError {
        let verdict = SSL_get_verify_result(session)
        let reason = TLSError.takeReason()
        switch (Int32(verdict), reason.number) {
        case (X509_V_ERR_CERT_HAS_EXPIRED, _): return TLSError("its certificate has expired")
        case (X509_V_ERR_CERT_NOT_YET_VALID, _):
            return TLSError("its certificate is not valid yet: check the clocks of both hosts")
        case (X509_V_ERR_HOSTNAME_MISMATCH, _), (X509_V_ERR_IP_ADDRESS_MISMATCH, _):
            return .wrongName(expected: expectedName ?? "it")
        case (X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, _), (X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, _),
            (X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, _), (X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, _),
            (X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, _), (X509_V_ERR_CERT_SIGNATURE_FAILURE, _):
            return TLSError("its certificate is from an unknown CA")
        case (X509_V_ERR_INVALID_PURPOSE, _):
            return TLSError(
                "its certificate has the wrong extended key usage: a client needs clientAuth, and a node also needs "
                    + "serverAuth"
            )
        case (X509_V_OK, SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE): return TLSError("the peer presented no certificate")
        case (X509_V_OK, SSL_R_CALLBACK_FAILED):
            let limits = "\(ClientHello.maxBytes) bytes, and \(ClientHello.maxNamesBytes) for names of CAs"
            return TLSError("its hello is too large (limit \(limits)): offer fewer CAs, ciphers and keys")
        case (X509_V_OK, SSL_R_EXCESSIVE_MESSAGE_SIZE) where SSL_get_state(session) == TLS_ST_SR_CERT:
            return TLSError("its certificates are too large (limit \(TLSContext.maxChainBytes) bytes): send fewer")
        case (X509_V_OK, SSL_R_WRONG_VERSION_NUMBER), (X509_V_OK, SSL_R_HTTP_REQUEST):
            return .notTLS
        case (X509_V_OK, SSL_R_UNSUPPORTED_PROTOCOL), (X509_V_OK, SSL_R_NO_SHARED_CIPHER):
            return TLSError(
                "the peer has no protocol version or cipher in common with this side: TLS 1.2 or later is required"
            )
        case (X509_V_OK, SSL_AD_REASON_OFFSET..<SSL_AD_REASON_OFFSET + 256):
            return .ofAlert(reason.number - SSL_AD_REASON_OFFSET)
        case (X509_V_OK, _): return TLSError("no TLS: \(reason.text)")
        case (_, _):
            return TLSError("its certificate is refused: \(String(cString: X509_verify_cert_error_string(verdict)))")
        }
    }
}
