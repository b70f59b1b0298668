import ClusterFixtures
import Foundation
import ShardKV
import ShardKVTesting
import TestCluster
import Testing

extension ProcessTests {
    /// The Swift library on real servers. The store for tests must give the same answers.
    @Suite(.serialized, .timeLimit(.minutes(5)))
    struct StoreContractTests {
        private let hour = Duration.seconds(3600)

        /// Only this test has keys of the shared cluster that are not from `uniqueKey`.
        @Test(arguments: [false, true]) func aClusterAndTheStoreForTestsAgree(isReal: Bool) async throws {
            let cluster = isReal ? try await Cluster.shared() : nil
            let client = try cluster?.patientClient()
            let store: any KeyValueStore = client ?? InMemoryStore()
            try await sessions(store)
            try await counters(store)
            try await transactions(store)
            try await refusedSteps(store)
            try await guardedWrites(store)
            try await scansAndWatches(store)
            await client?.close()
        }

        private func code(of call: () async throws -> Any) async -> ShardKVError.Code? {
            await #expect(throws: ShardKVError.self) { _ = try await call() }?.code
        }

        private func sessions(_ store: any KeyValueStore) async throws {
            #expect(try await !store.touch("s", ttl: hour))
            #expect(try await store.set("s", "1", options: WriteOptions(if: .present)) == nil)
            #expect(try await store.getAndSet("s", "1", ttl: hour, if: .absent) == nil)
            #expect(try await store.getAndSet("s", "2", if: .absent) == "1".bytes)
            #expect(try await store.getAndTouch("s", as: String.self, ttl: hour * 3) == "1")
            let version = try await store.set("s", "", options: WriteOptions(keepsTTL: true, if: .equals("1")))
            let entry = try #require(try await store.getEntry("s"))
            #expect(entry.version == version && entry.ttl ?? .zero > hour * 2)
            #expect(try await !store.compareAndSet("s", expected: "1", new: "3"))
            #expect(try await !store.touch("s", ttl: nil, if: .absent))
            #expect(try await store.getAndTouch("s", ttl: hour, slack: hour) == [])
            #expect(try await store.getEntry("s")?.ttl ?? .zero > hour * 2, "a slack shortens no life")
            #expect(try await store.touch("s", ttl: hour * 4, slack: hour * 2))
            #expect(try await store.getEntry("s")?.ttl ?? .zero > hour * 5)
            #expect(await code { try await store.touch("s", ttl: nil, slack: hour) } == .invalidArgument)
            #expect(try await store.getAndDelete("s") == [])
            #expect(try await store.getAndTouch("s", ttl: hour) == nil)
            try await store.set("code", "x")
            #expect(try await store.getEntry("code".bytes, options: ReadOptions(omitsValue: true))?.value == [])
            #expect(try await !store.delete("code", if: .equals("y")))
            #expect(try await store.delete("code"))
            #expect(try await !store.delete("code"))
        }

        private func counters(_ store: any KeyValueStore) async throws {
            let increments = Array(repeating: KeyOperation.increment("n", limit: 90, ttl: hour), count: 100)
            let results = try await store.performMany(increments, options: CallOptions()).map { try $0.get() }
            #expect(results.filter { !$0.isRefused }.map(\.counter).sorted() == Array(1...90))
            let refused = try await store.increment("n", by: -91, limit: 0, ttl: hour * 3)
            #expect(refused.isRefused && refused.counter == 90 && refused.ttl ?? hour * 2 <= hour)
            #expect(await code { try await store.increment("n", by: .max) } == .outOfRange)
            try await store.set("n", "one")
            #expect(await code { try await store.increment("n") } == .failedPrecondition)
        }

        private func transactions(_ store: any KeyValueStore) async throws {
            let order = Transaction(
                if: [.absent("{eve}order")],
                then: [.set("{eve}order", "book"), .increment("{eve}count", by: 2), .get("{eve}count")],
                otherwise: [.get("{eve}order")]
            )
            let first = try await store.commit(order, options: CallOptions())
            #expect(first.succeeded && first.results[1].counter == 2 && first.results[2].value == "2".bytes)
            let second = try await store.commit(order, options: CallOptions())
            #expect(!second.succeeded && second.results.map(\.value) == ["book".bytes])
            let broken: [KeyOperation] = [.delete("{eve}count"), .increment("{eve}order")]
            #expect(await code { try await store.transact(then: broken) } == .failedPrecondition)
            #expect(try await store.getEntry("{eve}count")?.version == store.getEntry("{eve}order")?.version)
            let error = await #expect(throws: ShardKVError.self) {
                try await store.transact(then: [.set("a", ""), .set("b", "")])
            }
            #expect(error?.code == .invalidArgument && error?.message.contains("{") == true, "\(error)")
        }

        private func refusedSteps(_ store: any KeyValueStore) async throws {
            try await store.set("{ada}cash", "30")
            let credit = KeyOperation.increment("{ada}savings", by: 50)
            let steps: [(operation: KeyOperation, counter: Int64?)] = [
                (.increment("{ada}cash", by: -50, limit: 0), 30), (.increment("{ada}cash", by: .max, limit: 99), 30),
                (.set("{ada}cash", "", if: .absent), nil), (.delete("{ada}cash", if: .equals("31")), nil),
                (.touch("{ada}none", ttl: hour, if: .present), nil),
            ]
            for (operation, counter) in steps {
                for isInOtherwise in [false, true] {
                    let check = Transaction.Check("{ada}cash", isInOtherwise ? .absent : .present)
                    let error = await #expect(throws: ShardKVError.self) {
                        try await store.transact(
                            if: [check],
                            then: [credit, operation],
                            otherwise: [credit, operation]
                        )
                    }
                    #expect(error?.refusedStep == .init(isInOtherwise: isInOtherwise, index: 1, counter: counter))
                    #expect(error?.code == .failedPrecondition && error?.isIndeterminate == false)
                }
            }
            let left = try await store.transact(then: [.get("{ada}cash"), .get("{ada}savings")])
            #expect(left.results.map(\.value) == ["30".bytes, nil])
        }

        private func guardedWrites(_ store: any KeyValueStore) async throws {
            func writes(if check: Transaction.Check) async throws -> Bool {
                try await store.transact(if: [check], then: [.increment("{job}writes")]).succeeded
            }
            let first = try await store.acquireLock("{job}lock", owner: "same", ttl: hour)
            // This is what a renewal does.
            #expect(try await store.touch("{job}lock", ttl: hour, if: .equals(first.owner)))
            #expect(try await !writes(if: .version(of: "{job}lock", is: first.token)))
            #expect(try await writes(if: first.stillHeld))
            try await first.release()
            #expect(try await !writes(if: first.stillHeld))
            let second = try await store.acquireLock("{job}lock", owner: "same", ttl: hour)
            #expect(try await !writes(if: first.stillHeld))
            #expect(try await writes(if: second.stillHeld))
            try await second.release()
            #expect(try await store.get("{job}writes") == "2".bytes)
        }

        private func scansAndWatches(_ store: any KeyValueStore) async throws {
            let keys = (0..<40).map { "item:\($0)".bytes }
            for result in await store.setMany(keys.map { .init(key: $0, value: $0) }) { try result.get() }
            for withValues in [true, false] {
                let items = try await store.scan(prefix: "item:", withValues: withValues).reduce([]) { $0 + [$1] }
                #expect(Set(items.map(\.key)) == Set(keys))
                #expect(
                    items.allSatisfy { $0.entry.value == (withValues ? $0.key : []) && $0.valueBytes == $0.key.count }
                )
            }
            let version = try #require(try await store.getEntry(keys[0])).version
            let fromNow = try await store.watch(prefix: "item:")
            try await store.set("other", "")
            try await store.delete(keys[0])
            for watch in [fromNow, try await store.watch(keys[0], from: .after(version))] {
                let event = try await watch.first { _ in true }
                guard case .deleted(keys[0], let later) = event else {
                    throw ShardKVError(.internal, "\(event as Any)")
                }
                #expect(later > version)
            }
            var existing = try await store.watch(prefix: "item:", from: .existing).makeAsyncIterator()
            var found: Set<[UInt8]> = []
            while let event = try await existing.nextExisting() {
                if case .set(let key, _) = event { found.insert(key) }
            }
            #expect(found.isSuperset(of: keys.dropFirst()) && !found.contains(keys[0]))
        }

        /// Each tag has a shard. n1 is the primary of at least one, and dies while it holds watches and the claims of
        /// waiters.
        @Test(arguments: [SIGKILL, SIGSTOP]) func callsGoOnWhenAPrimaryFails(signal: Int32) async throws {
            let cluster = try await Cluster.own(.shards(4))
            defer { cluster.server("n1").signal(SIGKILL) }
            let client = try cluster.patientClient()
            let tags = ["a", "b", "c", "d"]
            let large = (0..<12).map { ShardKVClient.Item(key: "large:\($0)", value: Data(count: 100_000)) }
            for result in await client.setMany(large) { try result.get() }
            var scan = client.scan(prefix: "large:").makeAsyncIterator()
            var scanned = [try #require(try await scan.next()).key]
            let watch = try await client.watch(prefix: "sum:")
            try await withThrowingTaskGroup { group in
                for (tag, caller) in tags.flatMap({ tag in (0..<3).map { (tag, $0) } }) {
                    group.addTask {
                        for turn in 0..<4 {
                            try await client.increment("calls:{\(tag)}")
                            // Without the lock, concurrent callers would lose sums.
                            try await client.withLock("lock:{\(tag)}", ttl: .seconds(120)) { _ in
                                let sum = try await client.get("sum:{\(tag)}", as: String.self).flatMap { Int($0) } ?? 0
                                if (tag, caller, turn) == ("a", 0, 1) { cluster.server("n1").signal(signal) }
                                try await client.set("sum:{\(tag)}", "\(sum + 1)")
                            }
                        }
                    }
                }
                group.addTask {
                    var copy: [[UInt8]: [UInt8]] = [:]
                    for try await case .set(let key, let entry) in watch {
                        copy[key] = entry.value
                        if copy.values.count(where: { $0 == "12".bytes }) == tags.count { break }
                    }
                }
                try await group.waitForAll()
            }
            for tag in tags { #expect(try await client.get("calls:{\(tag)}", as: String.self) == "12") }
            while let item = try await scan.next() { scanned.append(item.key) }
            #expect(Set(scanned) == Set(large.map(\.key)))
            await client.close()
        }
    }
}
