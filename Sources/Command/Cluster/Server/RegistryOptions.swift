import ArgumentParser
import KVRegistry
import KVRegistryBackends
import KVTLS
import NIOCore

/// The location and TLS options of the registry: the etcd or directory that stores the cluster's metadata.
struct RegistryOptions: ParsableArguments {
    @Option(
        name: .customLong("registry"),
        help: ArgumentHelp(
            """
            The location of the cluster's metadata: a directory, or etcd://HOST:PORT,HOST:PORT for servers on several \
            machines. Without this option, processes on the same machine find each other through the shard map file.
            """,
            valueName: "registry"
        )
    )
    var location: String?

    @Option(
        help: .init("Connect to etcd with TLS, and trust the CA certificate in this file.", valueName: "file"),
        completion: .file()
    )
    var etcdCa: String?

    @Option(help: .init("The client certificate for etcd.", valueName: "file"), completion: .file())
    var etcdCertificate: String?

    @Option(help: .init("The private key of --etcd-certificate.", valueName: "file"), completion: .file())
    var etcdKey: String?

    func validate() throws {
        if let location, !location.hasPrefix(EtcdAddress.scheme) {
            let first = location.prefix { $0 != "/" }
            let isNumeric = first.contains(where: \.isNumber) && first.allSatisfy { $0.isNumber || ".,".contains($0) }
            if first.contains(":") || isNumeric && first.contains(".") {
                throw ValidationError(
                    "--registry must be a directory, or etcd://HOST:PORT,HOST:PORT. For https, add --etcd-ca"
                )
            }
            try LocalPath.require(location, for: "--registry")
        }
        if etcdKey != nil && etcdCertificate == nil { throw ValidationError("--etcd-key needs --etcd-certificate") }
        if etcdCertificate != nil && etcdCa == nil { throw ValidationError("--etcd-certificate needs --etcd-ca") }
    }

    /// Opens the registry, or returns nil if `--registry` is not given.
    func open() throws(RegistryError) -> (any Registry)? { try open(try security()) }

    func open(_ security: EtcdSecurity?) throws(RegistryError) -> (any Registry)? {
        guard let security, let location else { return try location.map(openRegistry) }
        return EtcdRegistry(try EtcdAddress(location)) { security.makeHandler(host: $0) }
    }

    /// Loads the TLS settings for etcd, or returns nil if etcd is reached without TLS.
    func security() throws(RegistryError) -> EtcdSecurity? {
        guard let etcdCa else { return nil }
        if location == nil { throw RegistryError(.unusable, "--etcd-ca needs --registry etcd://HOST:PORT") }
        do { return try EtcdSecurity(TLSFiles(certificate: etcdCertificate, key: etcdKey, authorities: etcdCa)) } catch
        {
            throw RegistryError(.unusable, "cannot set up TLS for etcd: \(error)")
        }
    }
}
