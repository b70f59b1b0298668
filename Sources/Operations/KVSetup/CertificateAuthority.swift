import COpenSSL
import KVOperations

/// A certificate authority (CA), stored in a folder as NAME.pem and NAME.key. It issues RFC 5280 certificates for P-256
/// keys, and never replaces an existing key.
package struct CertificateAuthority {
    package static let lifetimeDays = 3650

    /// Owns an object of OpenSSL.
    private final class Object {
        let pointer: OpaquePointer
        private let release: (OpaquePointer?) -> Void

        init(_ pointer: OpaquePointer?, _ release: @escaping (OpaquePointer?) -> Void) throws(CommandFailure) {
            guard let pointer else { throw CertificateAuthority.failure }
            self.pointer = pointer
            self.release = release
        }

        deinit { release(pointer) }
    }

    private let certificate: Object
    private let key: Object

    /// - Parameter creates: whether to create the CA if it does not exist.
    init(_ name: String, in folder: PrivateFolder, creates: Bool = false) throws(CommandFailure) {
        let pem = "\(name).pem"
        let keyFile = "\(name).key"
        if creates, !folder.has(pem) {
            let text = try Self.sign(
                Self.key(keyFile, in: folder),
                subject: "ShardKV \(name) \(String(UInt32.random(in: .min ... .max), radix: 16))",
                [(NID_basic_constraints, "critical,CA:TRUE"), (NID_key_usage, "critical,keyCertSign,cRLSign")],
                days: Self.lifetimeDays,
                by: nil
            )
            try folder.write(pem, text)
        }
        guard folder.has(keyFile) else {
            throw CommandFailure("\(folder[keyFile]) is missing: restore the CA's private key to that path")
        }
        key = try Self.key(keyFile, in: folder)
        certificate = try Self.read(folder[pem], "a certificate", X509_free) { PEM_read_bio_X509($0, nil, nil, nil) }
        guard X509_check_private_key(certificate.pointer, key.pointer) == 1 else {
            throw CommandFailure(
                "\(folder[keyFile]) is not the key of the first CA in \(folder[pem]): restore the matching key"
            )
        }
    }

    /// Writes NAME.pem and NAME.key for each holder into a folder, and ca.pem and ca.key unless it has them.
    package static func issue(to holders: [(name: String, hosts: [HostName])], in path: String, days: Int) throws {
        let folder = try PrivateFolder(path)
        try FollowedFile.withLock(folder["ca.pem"]) {
            let authority = try CertificateAuthority("ca", in: folder, creates: true)
            for holder in holders {
                try authority.issue(holder.name, in: folder, to: holder.name, hosts: holder.hosts, days: days)
            }
        }
    }

    /// Issues a certificate as FILE.pem, and generates FILE.key unless it exists. A renewal therefore replaces only one
    /// file, and is atomic.
    /// - Parameter hosts: the addresses at which clients reach the holder. If it is empty, the certificate is valid
    ///   only for a client.
    func issue(_ file: String, in folder: PrivateFolder, to name: String, hosts: [HostName] = [], days: Int)
        throws(CommandFailure)
    {
        let names = ["DNS:\(name)"] + hosts.map { "\($0.isAddress ? "IP" : "DNS"):\($0)" }
        let extensions = [
            (NID_basic_constraints, "critical,CA:FALSE"), (NID_key_usage, "critical,digitalSignature"),
            (NID_ext_key_usage, hosts.isEmpty ? "clientAuth" : "clientAuth,serverAuth"),
            (NID_subject_alt_name, names.joined(separator: ",")), (NID_authority_key_identifier, "keyid,issuer"),
        ]
        let key = try Self.key("\(file).key", in: folder)
        try folder.write("\(file).pem", Self.sign(key, subject: name, extensions, days: days, by: self))
    }

    /// Whether this CA has signed the certificate FILE.pem.
    func hasIssued(_ file: String, in folder: PrivateFolder) throws(CommandFailure) -> Bool {
        let issued = try Self.read(folder["\(file).pem"], "a certificate", X509_free) {
            PEM_read_bio_X509($0, nil, nil, nil)
        }
        defer { ERR_clear_error() }
        return withExtendedLifetime((issued, key)) { X509_verify(issued.pointer, key.pointer) == 1 }
    }

    /// Reads a private key, which it first generates if the file is missing.
    private static func key(_ file: String, in folder: PrivateFolder) throws(CommandFailure) -> Object {
        if folder.has(file) {
            return try read(folder[file], "a private key without a passphrase", EVP_PKEY_free) {
                PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in 0 }, nil)
            }
        }
        guard let context = EVP_PKEY_CTX_new_from_name(nil, "EC", nil) else { throw failure }
        defer { EVP_PKEY_CTX_free(context) }
        var generated: OpaquePointer?
        guard EVP_PKEY_keygen_init(context) == 1, EVP_PKEY_CTX_set_group_name(context, "P-256") == 1,
            EVP_PKEY_generate(context, &generated) == 1
        else { throw failure }
        let key = try Object(generated, EVP_PKEY_free)
        try folder.write(file, text { PEM_write_bio_PrivateKey($0, key.pointer, nil, nil, 0, nil, nil) })
        return key
    }

    /// Creates and signs a certificate for `key`.
    /// - Parameter issuer: the signing CA, or nil for a self-signed certificate.
    /// - Returns: the certificate as PEM.
    private static func sign(
        _ key: Object,
        subject: String,
        _ extensions: [(Int32, String)],
        days: Int,
        by issuer: Self?
    )
        throws(CommandFailure) -> String
    {
        guard let new = X509_new() else { throw failure }
        defer { withExtendedLifetime((key, issuer)) { X509_free(new) } }
        let signer = issuer?.certificate.pointer ?? new
        let commonName = String(subject.prefix(64))
        guard X509_set_version(new, 2) == 1, X509_set_pubkey(new, key.pointer) == 1,
            ASN1_INTEGER_set_uint64(X509_get_serialNumber(new), .random(in: 1 ... .max)) == 1,
            // Backdate the certificate by a day, for hosts whose clocks are behind, as with one that is in local time.
            X509_time_adj_ex(X509_getm_notBefore(new), Int32(min(0, days)), -86_400, nil) != nil,
            X509_time_adj_ex(X509_getm_notAfter(new), Int32(days), 0, nil) != nil,
            X509_NAME_add_entry_by_txt(X509_get_subject_name(new), "CN", V_ASN1_UTF8STRING, commonName, -1, -1, 0) == 1,
            X509_set_issuer_name(new, X509_get_subject_name(signer)) == 1
        else { throw failure }
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, signer, new, nil, nil, 0)
        for (kind, value) in [(NID_subject_key_identifier, "hash")] + extensions {
            guard let field = X509V3_EXT_nconf_nid(nil, &context, kind, value) else { throw failure }
            defer { X509_EXTENSION_free(field) }
            guard X509_add_ext(new, field, -1) == 1 else { throw failure }
        }
        // Pass no digest algorithm, so that OpenSSL selects the default for the key.
        guard X509_sign(new, (issuer?.key ?? key).pointer, nil) > 0 else { throw failure }
        return try text { PEM_write_bio_X509($0, new) }
    }

    private static func read(
        _ path: String,
        _ kind: String,
        _ release: @escaping (OpaquePointer?) -> Void,
        _ parse: (OpaquePointer) -> OpaquePointer?
    ) throws(CommandFailure) -> Object {
        let file = BIO_new_file(path, "r")
        defer { BIO_free(file) }
        guard let object = file.flatMap(parse) else { throw CommandFailure("cannot read \(path) as \(kind), in PEM") }
        return try Object(object, release)
    }

    private static func text(_ write: (OpaquePointer) -> Int32) throws(CommandFailure) -> String {
        guard let buffer = BIO_new(BIO_s_mem()) else { throw failure }
        defer { BIO_free(buffer) }
        guard write(buffer) == 1 else { throw failure }
        let count = BIO_ctrl_pending(buffer)
        return String(unsafeUninitializedCapacity: count) { Int(BIO_read(buffer, $0.baseAddress, Int32(count))) }
    }

    private static var failure: CommandFailure {
        let reason = ERR_reason_error_string(ERR_get_error()).map { String(cString: $0) }
        return CommandFailure("OpenSSL cannot make the certificate: \(reason ?? "it gives no reason")")
    }
}
