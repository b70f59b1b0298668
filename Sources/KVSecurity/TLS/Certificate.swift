internal import COpenSSL

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Darwin
#endif

/// What is needed to warn of a certificate's end.
package struct Certificate: Sendable, Hashable {
    /// Such as `CN=n1`.
    package let subject: String
    let issuer: String
    /// Its last second, since 1970.
    package let expiresAtSeconds: Int
    /// The file's path, or the server that showed it.
    package let source: String
    /// It is one of several CAs in its file, and not above this side's own certificate.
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

    /// This side's certificate, the chain behind it, and the CAs. A CA does not count if its file has a renewal of it.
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
    /// The other side's certificate and those above it, up to the trusted one, which is left out.
    package func peerCertificates(source: String) -> [Certificate] {
        guard let chain = SSL_get0_verified_chain(session) else { return [] }
        return (0..<max(0, OPENSSL_sk_num(chain) - 1)).compactMap { index in
            OPENSSL_sk_value(chain, index).flatMap { Certificate(OpaquePointer($0), source: source) }
        }
    }
}
