import ClusterFixtures
import Foundation
import KVCore
import KVWire
import ShardKV
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Watches, scans and waits for locks, by callers that only send a cursor or a token back.
    @Suite(.serialized)
    struct WatchTests {
        /// Follows a prefix on a thread of its own, and goes to the next node after each error.
        private final class Follower: Sendable {
            let copy = Mutex<[[UInt8]: WatchResponse.Change]>([:])
            let isOutOfOrder = Atomic(false)
            let isStopped = Atomic(false)

            init(_ prefix: String, ports: [Int]) {
                Thread.detachNewThread { [self] in
                    var request = WatchRequest(key: Array(prefix.utf8), isPrefix: true, withExisting: true)
                    request.waitMilliseconds = 500
                    var turn = 0
                    while !isStopped.load(ordering: .relaxed) {
                        follow(&request, at: ports[turn % ports.count])
                        turn += 1
                        usleep(20_000)
                    }
                }
            }

            private func follow(_ request: inout WatchRequest, at port: Int) {
                let connection = try? RawConnection.toServer(at: port)
                while !isStopped.load(ordering: .relaxed), let response = try? connection?.call([request])[0] {
                    request.cursor = response.cursor
                    copy.withLock { copy in
                        if response.beginAgain { copy = [:] }
                        for change in response.changes {
                            let known = copy.updateValue(change, forKey: change.key)?.version ?? .none
                            if known > change.version { isOutOfOrder.store(true, ordering: .relaxed) }
                        }
                    }
                }
            }

            var values: [[UInt8]: [UInt8]] { copy.withLock { $0.filter { !$1.deleted }.mapValues(\.value) } }
        }

        private func scan(_ prefix: String, at port: Int) throws -> [[UInt8]: [UInt8]] {
            let connection = try RawConnection.toServer(at: port)
            var (request, values) = (ScanRequest(prefix: Array(prefix.utf8), maxPageBytes: 2000), [[UInt8]: [UInt8]]())
            repeat {
                let page = try connection.call([request])[0]
                for item in page.items { values[item.key] = item.value }
                request.pageToken = page.nextPageToken
            } while !request.pageToken.isEmpty
            return values
        }

        @Test(.slow) func aWatchersCopyEqualsTheStoreAfterKillsMovesAndExpiry() async throws {
            let shards = [[1, 2, 3], [2, 3, 4], [3, 4, 1], [4, 1, 2]]
            let cluster = try await Cluster.own(.mapFile(shards), .noTLS, .serverOptions(["--threads", "2"]))
            let client = try cluster.client()
            let following = Task { try await client.run() }
            let ports = cluster.nodes.map(cluster.port)
            let followers = [Follower("busy/", ports: ports), Follower("busy/", ports: ports.reversed())]
            defer { for follower in followers { follower.isStopped.store(true, ordering: .relaxed) } }
            let (isBusy, writes) = (Shared(true), Shared(0))
            try await withThrowingTaskGroup(of: Void.self) { group in
                for writer in 0..<8 {
                    group.addTask {
                        var count = 0
                        while isBusy.value.withLock({ $0 }) {
                            let (key, value) = ("busy/\(writer * 125 + count % 125)", Array("v\(count)".utf8))
                            switch count % 7 {
                            case 0: _ = try? await client.delete(key)
                            case 1: _ = try? await client.set(key, value, ttl: .milliseconds(200))
                            default: _ = try? await client.set(key, value)
                            }
                            count += 1
                            writes.value.withLock { $0 += 1 }
                        }
                    }
                }
                defer { isBusy.value.withLock { $0 = false } }
                func write(_ count: Int) async throws {
                    let goal = writes.value.withLock { $0 } + count
                    try await eventually("the writers go on") { writes.value.withLock { $0 } >= goal }
                }
                try await write(1000)
                cluster.server("n1").signal(SIGKILL)
                _ = try await cluster.server("n1").finish()
                try await write(300)
                try cluster.start("n1")
                try await cluster.waitReady()
                try cluster.writeMap(Array(shards[1...] + shards[..<1]))
                try await cluster.waitReady()
                try await write(300)
            }
            try await eventually("the copies equal the store") {
                guard let stored = try? scan("busy/", at: ports[1]), stored.count > 500 else { return false }
                return followers.allSatisfy { $0.values == stored }
            }
            #expect(!followers.contains { $0.isOutOfOrder.load(ordering: .relaxed) })
            following.cancel()
            await client.close()
        }

        private final class Shared<Value: Sendable>: Sendable {
            let value: Mutex<Value>
            init(_ value: Value) { self.value = Mutex(value) }
        }

        /// The connections of a server with two threads go to both of them.
        @Test func aClosedConnectionLeavesTheQueueAndADrainEndsAWatch() async throws {
            let cluster = try await Cluster.own(.nodes(1), .shards(1), .noTLS, .serverOptions(["--threads", "2"]))
            let connections = try (0..<4).map { _ in try RawConnection.toServer(at: cluster.port("n1")) }
            func lock(_ owner: UInt8) -> LockRequest {
                LockRequest(
                    key: [1],
                    owner: [owner],
                    ttlMilliseconds: 600_000,
                    waitMilliseconds: 10_000,
                    ticket: UInt64(owner)
                )
            }
            #expect(try !connections[0].call([lock(1)])[0].isConditionFailed)
            connections[1].send(RawConnection.frames([lock(2)]))
            connections[2].send(RawConnection.frames([lock(3)]))
            connections[1].endSending()
            _ = connections[1].receiveAll()
            try connections[0].call([DeleteRequest(key: [1])])
            var response = try connections[2].responses(1, as: MutationResponse.self)[0]
            if response.isConditionFailed { response = try connections[2].call([lock(3)])[0] }
            #expect(try !response.isConditionFailed && connections[0].call([GetRequest(key: [1])])[0].value == [3])

            let cursor = try connections[3].call([WatchRequest(key: [2])])[0].cursor
            // The answer to the second request shows that the first one waits.
            connections[3].send(RawConnection.frames([WatchRequest(key: [2], cursor: cursor), WatchRequest(key: [2])]))
            _ = try connections[3].responses(1, as: WatchResponse.self)
            cluster.server("n1").signal(SIGTERM)
            // A server that let it wait would end before its time, without an answer.
            #expect(connections[3].receiveAll().contains(cursor.prefix(14)))
        }
    }
}
