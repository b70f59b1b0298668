import Foundation
import KVWire
import ShardKV
import TestCluster

extension Cluster {
    /// The proxies of a cluster that was made with `.links`.
    var links: [String: Link] { proxies.compactMapValues { $0 as? Link } }

    /// The variables with which a client finds this cluster, and may do everything.
    var clientEnvironment: [String: String] {
        let source =
            if case .planned = options.placement { ["SHARDKV_URL": url] } else { ["SHARDKV_SHARDMAP": mapPath] }
        return credentials.merging(source) { $1 }
    }

    /// A client that may do everything.
    /// - Parameters:
    ///   - source: of its shard map; by default the cluster's file if it has one, and otherwise the servers.
    ///   - timeout: of its calls, or nil for the library's default.
    func client(_ source: ShardMapSource? = nil, timeout: Duration? = nil) throws -> ShardKVClient {
        let usual: ShardMapSource =
            if case .planned = options.placement { .servers(nodes.map(address)) } else { .file(path: mapPath) }
        var configuration = ShardKVClient.Configuration(shardMap: source ?? usual)
        if let timeout { configuration.timeout = timeout }
        if let certificates { configuration.tls = .init(authorities: certificates.authority) }
        if let token { configuration.token = try .init(token) }
        return try ShardKVClient(configuration: configuration)
    }

    func patientClient() throws -> ShardKVClient { try client(timeout: .seconds(60)) }

    /// The members of shard 1 as this node knows them, the primary first.
    func members(at node: String) throws -> [String] {
        try RawConnection.toServer(at: port(node)).call([GetViewRequest(shard: 1)])[0].members.map(\.node)
    }

    /// Waits until n1 is the primary of shard 1, as the map wants, and returns the members.
    func settledMembers() async throws -> [String] {
        try await waitReady()
        try await eventually("n1 is the primary") { try members(at: "n1").first == "n1" }
        try await waitReady()
        return try members(at: "n1")
    }

    /// A library for LD_PRELOAD that sets the wall clock of a process ahead.
    func clockLibrary(aheadMilliseconds: Int) async throws -> String {
        let source = directory.appending(path: "clock.c")
        let code = """
            #define _GNU_SOURCE
            #include <sys/syscall.h>
            #include <time.h>
            #include <unistd.h>
            int clock_gettime(clockid_t clock, struct timespec *time) {
                int result = syscall(SYS_clock_gettime, clock, time);
                if (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE) return result;
                long long all = time->tv_sec * 1000000000LL + time->tv_nsec + \(aheadMilliseconds) * 1000000LL;
                *time = (struct timespec){ all / 1000000000, all % 1000000000 };
                return result;
            }
            """
        try Data(code.utf8).write(to: source)
        return try await Binary.library(from: source, in: directory)
    }
}
