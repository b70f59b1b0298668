// How a test gets its cluster. A test that breaks nothing uses `Cluster.shared()`, with keys from `uniqueKey`. A test
// that stops a node, or needs an empty cluster, uses `Cluster.own()`. Both are the reference cluster: planned, three
// nodes with disks, etcd, TLS and tokens. A test of another configuration names each `Departure`.

import Foundation
package import TestCluster
import Testing

extension Cluster {
    /// One way in which a test's cluster differs from the reference cluster.
    package enum Departure {
        /// Another number of nodes. A single node gets every request, and has the only copy of each record.
        case nodes(Int)
        /// The test depends on the number of shards.
        case shards(Int)
        /// More options of `shardkv init`: the policy, and the cluster's settings.
        case initOptions([String])
        case serverOptions([String])
        /// These nodes have an admin port.
        case adminPorts([String: Int])
        /// The test changes the map file, or depends on which nodes have a shard. Each list has the node numbers of one
        /// shard. As in scripts/run-cluster.sh, the servers choose a directory as their registry.
        case mapFile([[Int]])
        /// The map file turns hash tags on, as the planner does.
        case hashTags
        /// A planned cluster has its registry in a directory.
        case directoryRegistry
        /// The test disturbs etcd, so it cannot use the one that the other tests share.
        case ownEtcd(members: Int)
        /// The test is about records that are only in memory.
        case noDisks
        /// No TLS and no tokens: the test speaks the protocol on a bare socket, or brings its own credentials.
        case noTLS
        /// Each node is behind a proxy, made from the node's port. A proxy reads the frames, so there is no TLS.
        case proxies(@Sendable (_ port: Int) throws -> any ServerProxy)
        /// The nodes listen on the ports of an earlier cluster.
        case ports([Int])
    }

    /// The one departure that tests do not name: six shards instead of 256, so each node is the primary of two. With
    /// 256, debug servers take half a second of CPU each to start, and a sixth of a core together while they idle. Only
    /// the shared cluster of a release build has them all.
    package static let fewShards = 6

    /// The reference cluster of this suite, which is started at the first call. The caller must not disturb it.
    package static func shared() async throws -> Cluster {
        let shared = try #require(SharedCluster.current, "the suite needs the trait .sharedCluster")
        return try await shared.cluster {
            var options = try await options([])
            if try await !shardkv("--version").text.contains("+debug") { options.placement = .planned([]) }
            return try await started(options)
        }
    }

    /// Starts a cluster for one test, and returns when it is ready.
    package static func own(_ departures: Departure...) async throws -> Cluster {
        try await started(options(departures))
    }

    /// Writes the files of a cluster for one test. The test starts the nodes, and calls `bootstrap()`.
    package static func unstarted(_ departures: Departure...) async throws -> Cluster {
        try await Cluster(options(departures))
    }

    private static func options(_ departures: [Departure]) async throws -> Options {
        var options = Options()
        var (shardCount, initOptions) = (fewShards, [String]())
        var (nodeCount, map, registry): (Int?, [[Int]]?, Options.Registry?) = (nil, nil, nil)
        for departure in departures {
            switch departure {
            case .nodes(let count): nodeCount = count
            case .shards(let count): shardCount = count
            case .initOptions(let words): initOptions = words
            case .serverOptions(let words): options.serverOptions = words
            case .adminPorts(let ports):
                options.launcher = { ports[$0].map { ["env", "SHARDKV_SERVER_ADMIN_LISTEN=127.0.0.1:\($0)"] } ?? [] }
            case .mapFile(let shards): map = shards
            case .hashTags: options.hasHashTags = true
            case .directoryRegistry: registry = .directory
            case .ownEtcd(let members): registry = .etcd(members: members)
            case .noDisks: options.hasDisks = false
            case .noTLS: options.isSecure = false
            case .proxies(let makeProxy):
                options.isSecure = false
                options.proxy = { _, port in try makeProxy(port) }
            case .ports(let ports): options.ports = ports
            }
        }
        options.nodeCount = nodeCount ?? map?.joined().max() ?? options.nodeCount
        options.placement = map.map { .mapFile($0) } ?? .planned(["--shards", "\(shardCount)"] + initOptions)
        if registry == nil, map == nil { registry = try await sharedEtcd.value.newRegistry() }
        options.registry = registry ?? .unspecified
        return options
    }
}

/// A key, or a prefix of keys, that no other test of the shared cluster has.
package func uniqueKey(_ name: String = "key") -> String { "\(name)-\(UUID().uuidString.prefix(8))" }

private let sharedEtcd = Task { try await SharedEtcd() }

/// The reference cluster's etcd: three members with TLS. Its start takes longer than most tests, so the clusters of a
/// process share it, each under its own prefix.
private struct SharedEtcd {
    private let certificates: TestCertificates
    private let etcd: Etcd

    init() async throws {
        let members = ["n1", "n2", "n3"]
        certificates = try TestCertificates(members.map { "\($0)@127.0.0.1" } + ["operator"])
        etcd = try Etcd(members: members, certificates: certificates, directory: certificates.directory)
        for member in members { try etcd.launch(member) }
        try Reaper.atExit(kill: etcd.identifiers, remove: [certificates.directory])
        _ = try await etcd.leader()
    }

    func newRegistry() -> Cluster.Options.Registry {
        .existing(location: "\(etcd.location)/\(uniqueKey("test"))", options: certificates.etcdOptions(as: "operator"))
    }
}
