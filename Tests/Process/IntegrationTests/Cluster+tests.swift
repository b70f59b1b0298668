import ClusterFixtures
import Foundation
import KVWire
import TestCluster

extension Cluster.Departure {
    /// Each node is behind a `Link`.
    static var links: Self { .proxies { try Link(to: $0) } }
}

extension Cluster {
    /// The proxies of a cluster that was made with `.links`.
    var links: [String: Link] { proxies.compactMapValues { $0 as? Link } }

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
