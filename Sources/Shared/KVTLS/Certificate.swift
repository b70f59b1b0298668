internal import COpenSSL

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// The details of a certificate that are needed to warn before it expires.
package struct Certificate: Sendable, Hashable {
    /// The subject's distinguished name, such as `CN=n1`.
    package let subject: String
    let issuer: String
    /// The expiry time, in seconds since 1970.
    package let expiresAtSeconds: Int
    /// The path of the certificate's file, or the server that presented it.
    package let source: String
    /// Whether this is one of several CAs in its file, and is not part of the local certificate's chain.
    package private(set) var isSpare = false

    init?(_ certificate: OpaquePointer, source: String) {
        var time = tm()
        guard ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &time) == 1 else { return nil }
        expiresAtSeconds = timegm(&time)
        subject = Self.text(X509_get_subject_name(certificate))
        issuer = Self.text(X509_get_issuer_name(certificate))
        self.source = source
    }

    private static func text(_ name: OpaquePointer?) -> String {
        var buffer = [CChar](repeating: 0, count: 256)
        X509_NAME_oneline(name, &buffer, Int32(buffer.count))
        let bytes = buffer.prefix { $0 != 0 }.drop { $0 == UInt8(ascii: "/") }
        return String(decoding: bytes.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    /// Returns the local certificate, its chain and the CAs. A CA is omitted if its file also has a renewed version of
    /// it.
    static func all(in files: TLSFiles) -> [Certificate] {
        let chain = read(files.certificate)
        var authorities = read(files.authorities)
        let lastEnds = Dictionary(authorities.map { ($0.subject, $0.expiresAtSeconds) }, uniquingKeysWith: max)
        authorities.removeAll { $0.expiresAtSeconds != lastEnds[$0.subject] }
        guard authorities.count > 1 else { return chain + authorities }
        var needed = Set(chain.map(\.issuer))
        while let next = authorities.first(where: { needed.contains($0.subject) && !needed.contains($0.issuer) }) {
            needed.insert(next.issuer)
        }
        for index in authorities.indices { authorities[index].isSpare = !needed.contains(authorities[index].subject) }
        return chain + authorities
    }

    private static func read(_ path: String?) -> [Certificate] {
        defer { ERR_clear_error() }
        guard let path, let file = BIO_new_file(path, "r") else { return [] }
        defer { BIO_free(file) }
        var certificates: [Certificate] = []
        while let certificate = PEM_read_bio_X509_AUX(file, nil, { _, _, _, _ in 0 }, nil) {
            if let read = Certificate(certificate, source: path) { certificates.append(read) }
            X509_free(certificate)
        }
        return certificates
    }
}

extension TLSSession {
    /// Returns the peer's verified certificate chain, without the trust anchor.
    package func peerCertificates(source: String) -> [Certificate] {
        guard let chain = SSL_get0_verified_chain(session) else { return [] }
        return (0..<max(0, OPENSSL_sk_num(chain) - 1)).compactMap { index in
            OPENSSL_sk_value(chain, index).flatMap { Certificate(OpaquePointer($0), source: source) }
        }
    }
}
