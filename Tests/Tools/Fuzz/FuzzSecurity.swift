internal import Foundation
internal import KVMetadata
internal import KVTLS
internal import KVWire
internal import TestCluster

/// The certificates, tokens, ports and limits of a cluster that is set up for a network.
final class FuzzSecurity: Sendable {
    struct Ports {
        var native: Int
        var grpc: Int
        var redis: Int
        var cluster: Int
        var admin: Int
    }

    /// The node that accepts plain connections too.
    static let lenientNode = 1

    /// Of each node.
    let ports: [Ports]
    let (reader, writer) = (AccessToken.random(), AccessToken.random())
    /// The CA's certificates: of the nodes, of `listed`, who may read and write, and of `unlisted`.
    let certificates: TestCertificates
    /// Another CA's certificates for `listed` and for a node.
    let foreign: TestCertificates

    private static let nodeNames = FuzzCluster.nodes.map { "\($0)@127.0.0.1" }
    private var tokenFile: URL { certificates.directory.appendingPathComponent("tokens") }

    init() throws {
        let free = try freePorts(5 * FuzzCluster.nodes.count)
        ports = stride(from: 0, to: free.count, by: 5).map {
            Ports(native: free[$0], grpc: free[$0 + 1], redis: free[$0 + 2], cluster: free[$0 + 3], admin: free[$0 + 4])
        }
        certificates = try TestCertificates(["listed", "unlisted"])
        foreign = try TestCertificates(["listed", "n1"])
        try renew()
    }

    /// Replaces the nodes' certificates and the file of tokens, as an operator may at any time.
    func renew() throws {
        try certificates.make(Self.nodeNames)
        let lines = [
            "reader read \(reader.digest)", "writer read,write \(writer.digest)", "listed read,write certificate",
            "unused read \(AccessToken.random().digest)",
        ]
        try Data((lines.joined(separator: "\n") + "\n").utf8).write(to: tokenFile, options: .atomic)
    }

    /// The first node has one loop, the second two, and the third three.
    func options(of node: Int) -> [String] {
        let name = FuzzCluster.nodes[node]
        return [
            "--tls-certificate", certificates.certificate(name), "--tls-key", certificates.key(name),
            "--tls-ca", certificates.authority, "--tls-mode", node == Self.lenientNode ? "prefer" : "require",
            "--tokens", tokenFile.path, "--threads", "\(node + 1)",
            "--grpc-listen", "127.0.0.1:\(ports[node].grpc)", "--admin-listen", "127.0.0.1:\(ports[node].admin)",
            "--redis-listen", "127.0.0.1:\(ports[node].redis)", "--redis-tiny-pages",
            "--redis-cluster-listen", "127.0.0.1:\(ports[node].cluster)",
            "--max-connections", "48", "--max-connection-memory", "2MiB", "--max-value-bytes", "256KiB",
        ]
    }
}
