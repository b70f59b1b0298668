internal import COpenSSL

/// A certificate that a client has presented.
package struct ClientCertificate: Sendable, Hashable {
    package let certificate: Certificate
    /// The DNS names among its subject alternative names.
    package let names: [String]

    init?(_ pointer: OpaquePointer) {
        names = CertificateNames.dnsNames(of: pointer)
        guard let certificate = Certificate(pointer, source: "client \(names.first ?? "without a name")") else {
            return nil
        }
        self.certificate = certificate
    }
}

extension TLSSession {
    /// The client's certificate, if the handshake has accepted it, or has refused it only because it has expired.
    package var clientCertificate: ClientCertificate? {
        if isEstablished { return SSL_get0_peer_certificate(session).flatMap(ClientCertificate.init) }
        guard SSL_get_verify_result(session) == X509_V_ERR_CERT_HAS_EXPIRED,
            let chain = SSL_get0_verified_chain(session)
        else { return nil }
        let certificates = (0..<OPENSSL_sk_num(chain)).compactMap { OpaquePointer(OPENSSL_sk_value(chain, $0)) }
        // The verification begins at the CA. If it ended at an expired issuer, the first certificate may be forged.
        guard certificates.dropFirst().allSatisfy({ X509_cmp_current_time(X509_get0_notAfter($0)) > 0 }) else {
            return nil
        }
        return certificates.first.flatMap(ClientCertificate.init)
    }
}
