import ClusterFixtures
import Foundation
import KVCore
import KVWire
import ShardKV
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// A lock lasts its time, and what has expired stays so.
    @Suite(.slow, .serialized)
    struct LockTests {
        /// A busy machine makes the lock seem longer, never shorter.
        @Test func aLockLastsItsTimeWithASlowClock() async throws {
            let cluster = try await Cluster.own()
            let library = try await cluster.clockLibrary(aheadMilliseconds: -900)
            let client = try cluster.client()
            let began = ContinuousClock.now
            let words = ["set", "lock", "first", "--if-absent", "--ttl", "16s"]
            let environment = cluster.clientEnvironment.merging(["LD_PRELOAD": library]) { $1 }
            let first = try await RunningProcess(words, environment: environment).finish()
            try #require(first.exitCode == 0, "\(first.errors)")
            try await eventually("a second client has the lock") {
                try await client.setIfAbsent("lock", "second", timeout: .seconds(10)) != nil
            }
            // The server's clock counts whole milliseconds.
            #expect(ContinuousClock.now - began >= .milliseconds(15_990))
            await client.close()
        }

        /// While locks expire, their owner extends them on one thread of the server, and another client reads them on
        /// the other one, in the opposite order. A flush would take as long as the locks last.
        @Test func anExpiredValueIsNotExtendedByAnotherThread() async throws {
            let cluster = try await Cluster.own(
                .nodes(1),
                .shards(1),
                .noTLS,
                .noDisks,
                .serverOptions(["--threads", "2"])
            )
            let owner = try RawConnection.toServer(at: cluster.port("n1"))
            let reader = try RawConnection.toServer(at: cluster.port("n1"))
            let keys = (0..<200).map { Array("lock\($0)".utf8) }
            let locks = keys.map { SetRequest(key: $0, value: [1], ttlMilliseconds: 30, withVersion: true) }
            let gets = RawConnection.frames(keys.reversed().map { GetRequest(key: $0) })
            // Follows the moment at which half of the extensions come too late.
            var pause = Duration.milliseconds(25)
            for round in 0..<150 {
                let taken = try owner.call(locks)
                let began = ContinuousClock.now
                let extensions = RawConnection.frames(
                    zip(keys, taken).map {
                        SetRequest(key: $0, value: [1], ttlMilliseconds: 600_000, condition: .version($1.version))
                    }
                )
                while ContinuousClock.now < began + pause { usleep(50) }
                owner.send(extensions)
                reader.send(gets)
                let extended = try owner.responses(keys.count, as: MutationResponse.self).map { !$0.isConditionFailed }
                let found = try reader.responses(keys.count, as: GetResponse.self).reversed().map(\.wasFound)
                try #require(!zip(extended, found).contains { $0 && !$1 }, "a lock came back in round \(round)")
                pause += .microseconds(extended.count { $0 } > keys.count / 2 ? 500 : -500)
            }
        }
    }
}
