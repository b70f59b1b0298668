import Foundation
import KVRegistry
import TestCluster
import Testing

@testable import KVRegistryBackends

extension Etcd {
    /// A member that does not flush its disk, and restarts quickly.
    /// - Parameter options: more options of etcd.
    static func quick(options: [String] = []) async throws -> Etcd {
        try await started(
            options: ["--unsafe-no-fsync", "--heartbeat-interval", "20", "--election-timeout", "100"] + options
        )
    }

    var address: String { "127.0.0.1:\(port)" }

    /// - Parameter timeout: longer than any healthy answer takes beside other tests.
    func registry(_ prefix: String = "test", timeout: Duration = .seconds(60)) throws -> EtcdRegistry {
        EtcdRegistry(try EtcdAddress("\(location)/\(prefix)"), timeout: timeout)
    }

    /// Discards all revisions before this one.
    func compact(_ revision: UInt64) async throws {
        let body = "{\"revision\":\"\(revision)\",\"physical\":true}"
        _ = try await registry().call("/v3/kv/compaction", body)
    }
}

/// A socket that takes connections and never answers.
func listen() throws -> (socket: Int32, port: Int) {
    let bound = try boundSocket()
    try #require(listen(bound.socket, 8) == 0)
    return bound
}
