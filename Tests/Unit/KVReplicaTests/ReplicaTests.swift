import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire
import SimulatedDisk
import Testing

/// Drives three replicas of a durable shard through the module's interface alone. The test is their network, and
/// decides when their disks flush.
struct ReplicaTests {
    private let n1: Host
    private let n2: Host
    private let n3: Host

    init() throws {
        n1 = try Host(1)
        n2 = try Host(2)
        n3 = try Host(3)
        for host in [n1, n2, n3] { host.adopt(view: 2, members: [n1, n2, n3]) }
        n1.commit(with: [n2, n3])
    }

    @Test func aWriteCommitsWithAllMemoriesAndTwoDisks() throws {
        let first = try n1.increment(call: 1)
        n1.commit(with: [n2])
        #expect(!n1.maySend(first), "two disks have it, but the memory of n3 does not")
        n1.replicate(to: n3)
        #expect(n1.maySend(first))

        let second = try n1.increment(call: 2)
        n1.flush()
        for host in [n2, n3] { n1.replicate(to: host) }
        #expect(!n1.maySend(second), "all memories have it, but only one disk")
        n3.flush()
        n1.replicate(to: n3)
        #expect(n1.maySend(second))
    }

    @Test func unreplicatedEntriesCanBeContinuedAndReadAgain() throws {
        func entries(after version: Version) -> [UInt8] { n1.withReplica { $0.entries(after: version) } }
        let first = try n1.increment(call: 1).version
        let firstPage = entries(after: .none)
        let second = try n1.increment(call: 2).version
        let secondPage = entries(after: first)
        #expect(!secondPage.isEmpty && entries(after: second).isEmpty)
        #expect(entries(after: .none) == firstPage + secondPage)

        // The end of the last page leaves the tail.
        _ = try n1.increment(call: 3)
        n1.commit(with: [n2, n3])
        _ = try n1.increment(call: 4)
        let lastPage = entries(after: second)
        #expect(!lastPage.isEmpty && lastPage == entries(after: .none))
    }

    @Test func aFailoverCompletesAWriteInFlightOnce() throws {
        let original = try n1.increment(call: 1)
        n1.commit(with: [n3])

        // n2 takes over without n1, and first gathers the entry that only n3 has received.
        for host in [n2, n3] { host.adopt(view: 3, members: [n2, n3], hasGathered: false) }
        n1.replicate(to: n2)
        #expect(!n1.maySend(original) && n2.counter == nil, "the new view fences the old primary")
        n2.gather(from: n3)
        n2.adopt(view: 3, members: [n2, n3])

        let retry = try n2.increment(call: 1)
        #expect(retry.version == original.version && !n2.maySend(retry))
        n2.commit(with: [n3])
        #expect(n2.maySend(retry))
        #expect(n2.counter == "1" && n3.counter == "1")
    }

    @Test func aLaterReplicaReleasesNoReplyOfAnEarlierOne() throws {
        let write = try n1.increment(call: 1)
        n1.beginReplica()
        n1.adopt(view: 3, members: [n1])
        n1.flush()
        #expect(n1.withReplica { $0.commit } > write.version && !n1.maySend(write))
    }
}

/// A replica of the only shard, with a disk.
private final class Host {
    private struct StoppedClocks: HostClocks {
        let now = MonotonicTime(milliseconds: 1000)
        let wall = WallTime(milliseconds: 1_800_000_000_000)
    }

    private static let key = Array("counter".utf8)
    private let number: Int
    private let clocks = StoppedClocks()
    private let pool = MemoryPool(limitBytes: 0, hashSeed: 1)
    private let log: NodeLog
    private let table: ShardTable

    private var name: String { "n\(number)" }
    private var shift: DeadlineConverter { DeadlineConverter(theirs: clocks.now.milliseconds, ours: clocks.now) }

    init(_ number: Int) throws {
        self.number = number
        let routing = KeyRouting(shardCount: 1, hashTags: false)
        let identity = LogIdentity(cluster: "test", node: "n\(number)")
        var configuration = WriteAheadLog.Configuration()
        configuration.segmentBytes = 64 << 10
        configuration.frameBytes = 512
        let replay = try LogReplay(disk: SimulatedDisk(seed: 1), identity: identity, configuration: configuration)
        while replay.loadNext({ _ in }) {}
        log = NodeLog(try replay.start(now: clocks.now.milliseconds), process: 1, routing: routing, now: clocks.now)
        let settings = ReplicaSettings(
            pool: pool,
            budget: MemoryBudget(pool: pool),
            log: log,
            ablations: [],
            seed: 1,
            routing: routing,
            cluster: NodeSettings(ClusterSettings(durability: .durable)),
            clock: ClusterClock(node: "n\(number)", times: ReplicationTimes(), passed: nil, host: clocks)
        )
        table = ShardTable(shardCount: 1, settings: settings)
        beginReplica()
    }

    deinit { table.deallocate() }

    func withReplica<Result>(_ body: (inout ShardReplica) -> Result) -> Result {
        defer { _ = table.withReplica(1) { $0.checkInvariants() } }
        return table.withReplica(1, body).result
    }

    func beginReplica() {
        _ = withReplica { $0.replace(with: ShardRecords(ShardStore(pool: pool, stripeCount: 1, bucketCount: 16))) }
    }

    func adopt(view: UInt64, members: [Host], hasGathered: Bool = true) {
        let addresses = members.map { View.Member(node: $0.name, address: "", port: 0) }
        var state = ReplicaState(redirect: View(shard: 1, number: view, members: addresses))
        state.view = view
        state.joined = 2
        state.logStart = 2
        state.isFirstMember = members[0] === self
        state.role = ReplicaRole(isMember: true, isPrimary: state.isFirstMember && hasGathered)
        state.others = members.filter { $0 !== self }.map(\.name)
        state.flushQuorum = min(2, members.count)
        withReplica { $0.adoptView(state, now: clocks.now) }
    }

    /// Executes an Increment, and returns what its reply waits for.
    func increment(call: UInt64) throws -> Dependency {
        var request = IncrementRequest(key: Self.key, amount: 1)
        request.call = CallID(client: 7, number: call, firstOpen: 1, began: clocks.wall.milliseconds)
        let decoder = RequestDecoder()
        let frames = ResponseFrames()
        let output = OutputBuffer()
        defer { withExtendedLifetime((decoder, frames, output)) {} }
        let disposition = try request.encoded().withUnsafeBytes { payload in
            decoder.reset(firstPayloadBytes: payload.count)
            let mutation = try #require(Mutation.decode(.increment, payload, decoder))
            let write = Write(mutation, owner: .unrestricted)
            let writer = ResponseWriter(frames: .passUnretained(frames), output: .passUnretained(output), requestID: 1)
            return withReplica {
                $0.execute(mutation, at: KeyHashes(mutation.key, pool), as: write, now: clocks.now, writer: writer)
            }
        }
        guard case .reply(let dependency) = disposition else { throw RPCError(.internal, "\(disposition)") }
        return dependency
    }

    func maySend(_ dependency: Dependency) -> Bool { withReplica { dependency.isMet(by: $0.progress) } }

    /// The stored value, committed or not.
    var counter: String? {
        withReplica { $0.records?.withRecord(Self.key) { String(decoding: $0.value, as: UTF8.self) } }
    }

    func flush() {
        _ = withReplica { $0.follow(log) }
        _ = log.flush { clocks.now }
        _ = withReplica { $0.follow(log) }
    }

    /// Exchanges two batches with a follower, because the first of a view only asks for its position.
    func replicate(to follower: Host) {
        withReplica { primary in
            let index = primary.followers.nodes.firstIndex(of: follower.name)!
            primary.setLink(follower.number, for: index)
            for _ in 0..<2 {
                var bytes: [UInt8] = []
                let batch = primary.appendBatch(for: index, maxBytes: 1 << 20, to: &bytes)
                let answer = follower.receive(batch, Array(bytes.suffix(Int(batch.entryBytes))))
                _ = primary.take(answer, for: batch, from: follower.number)
            }
        }
    }

    private func receive(_ batch: EntryBatch, _ entries: [UInt8]) -> FollowerPosition {
        withReplica { replica in
            guard entries.withUnsafeBytes({ replica.receive(batch, $0, shift: shift, now: clocks.now) }) else {
                return FollowerPosition()
            }
            return FollowerPosition(view: batch.view, last: replica.last, flushed: replica.flushed)
        }
    }

    /// Brings all entries onto the own disk and onto those of these followers, and hears their reports.
    func commit(with followers: [Host]) {
        flush()
        for follower in followers {
            replicate(to: follower)
            follower.flush()
            replicate(to: follower)
        }
    }

    func gather(from other: Host) {
        let last = withReplica { $0.last }
        let entries = other.withReplica { $0.entries(after: last) }
        withReplica { replica in entries.withUnsafeBytes { replica.extend($0, shift: shift, now: clocks.now) } }
    }
}
