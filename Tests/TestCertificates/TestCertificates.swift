internal import ChildProcess
package import Foundation

/// An authority of the test's own, and certificates of it, made by `scripts/make-certificates.sh`.
package final class TestCertificates: Sendable {
    package let directory: URL

    /// - Parameter names: as the script takes them, `NAME@ADDRESS` for servers.
    package init(_ names: [String]) throws {
        directory = FileManager.default.temporaryDirectory.appendingPathComponent("certificates-\(UUID().uuidString)")
        try make(names)
    }

    deinit { try? FileManager.default.removeItem(at: directory) }

    /// Makes certificates in place of those that are there.
    package func make(_ names: [String], days: Int = 30) throws {
        let script = URL(fileURLWithPath: #filePath).appendingPathComponent("../../../scripts/make-certificates.sh")
        try run([script.standardizedFileURL.path, "--days", "\(days)", directory.path] + names)
    }

    /// Replaces a certificate by one that a client cannot use, as public authorities issue them.
    package func makeForServersOnly(_ name: String) throws {
        try run([
            "/usr/bin/openssl", "req", "-x509", "-key", key(name), "-out", certificate(name), "-subj", "/CN=\(name)",
            "-CA", authority, "-CAkey", key("ca"), "-addext", "subjectAltName=DNS:\(name)",
            "-addext", "extendedKeyUsage=serverAuth", "-addext", "basicConstraints=CA:FALSE",
        ])
    }

    private func run(_ command: [String]) throws {
        let child = try Child(command, log: URL(filePath: "/dev/null"))
        child.join()
        guard child.hasSucceeded else { throw CocoaError(.executableLoad) }
    }

    package var authority: String { directory.appendingPathComponent("ca.pem").path }
    package func certificate(_ name: String) -> String { directory.appendingPathComponent("\(name).pem").path }
    package func key(_ name: String) -> String { directory.appendingPathComponent("\(name).key").path }
}
