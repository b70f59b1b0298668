package import Foundation

/// An authority of the test's own, and certificates of it, made by `shardkv setup certificates`.
package final class TestCertificates: Sendable {
    package let directory: URL

    /// - Parameter names: as that command takes them, `NAME@ADDRESS` for servers.
    package init(_ names: [String]) throws {
        directory = FileManager.default.temporaryDirectory.appendingPathComponent("certificates-\(UUID().uuidString)")
        try make(names)
    }

    deinit { try? FileManager.default.removeItem(at: directory) }

    /// Makes certificates in place of those that are there.
    package func make(_ names: [String], days: Int = 30) throws {
        try run([Binary.path, "setup", "certificates", "--days", "\(days)", directory.path] + names)
    }

    /// Replaces a certificate by one that a client cannot use, as public authorities issue them.
    package func makeForServersOnly(_ name: String) throws {
        try run([
            "/usr/bin/openssl", "req", "-x509", "-key", key(name), "-out", certificate(name), "-subj", "/CN=\(name)",
            "-CA", authority, "-CAkey", key("ca"), "-addext", "subjectAltName=DNS:\(name)",
            "-addext", "extendedKeyUsage=serverAuth", "-addext", "basicConstraints=CA:FALSE",
        ])
    }

    /// Makes a certificate for `name` and 127.0.0.1, or that of another CA.
    /// - Parameter issuer: `ca`, or a CA that this function has made.
    package func issue(_ name: String, by issuer: String, days: Int = 30, isAuthority: Bool = false) throws {
        let extensions =
            isAuthority
            ? ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign"]
            : ["subjectAltName=DNS:\(name),IP:127.0.0.1", "extendedKeyUsage=serverAuth,clientAuth"]
        try run(
            [
                "/usr/bin/openssl", "req", "-x509", "-config", "/dev/null", "-newkey", "ed25519", "-nodes",
                "-days", "\(days)", "-subj", "/CN=\(name)", "-keyout", key(name), "-out", certificate(name),
                "-CA", certificate(issuer), "-CAkey", key(issuer),
            ] + extensions.flatMap { ["-addext", $0] }
        )
    }

    /// Adds certificates to the file of another one.
    package func append(_ names: String..., to target: String) throws {
        let texts = try ([target] + names).map { try String(contentsOfFile: certificate($0), encoding: .utf8) }
        try texts.joined().write(toFile: certificate(target), atomically: true, encoding: .utf8)
    }

    private func run(_ command: [String]) throws {
        let child = try Child(command, log: URL(filePath: "/dev/null"))
        child.join()
        guard child.hasSucceeded else { throw CocoaError(.executableLoad) }
    }

    /// The options with which `shardkv` trusts this authority for etcd, and shows the certificate of `name` to it.
    package func etcdOptions(as name: String) -> [String] {
        ["--etcd-ca", authority, "--etcd-certificate", certificate(name), "--etcd-key", key(name)]
    }

    package var authority: String { directory.appendingPathComponent("ca.pem").path }
    package func certificate(_ name: String) -> String { directory.appendingPathComponent("\(name).pem").path }
    package func key(_ name: String) -> String { directory.appendingPathComponent("\(name).key").path }
}
