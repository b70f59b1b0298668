import KVCore
import KVHistory
import KVMetadata
import KVShardMap
import KVWire
import Testing

@testable import KVNode

/// Runs and entries, byte by byte and without the module's own structs.
enum ReplicationBytes {
    /// An entry without a call that sets a key. It follows the one whose version is less by 1.
    static func entry(_ version: Version, key: [UInt8], value: [UInt8]) -> [UInt8] {
        let record = halves(key.count, value.count) + words(0) + key + value
        return halves(88 + record.count, 0) + words(version.rawValue, version.rawValue - 1, 0, 0, 0, 0, 0, 0, 0, 0)
            + record
    }

    static func batch(shard: Int = 1, view: UInt64, commit: Version = .none, _ entries: [UInt8]) -> [UInt8] {
        halves(shard, entries.count) + words(view, commit.rawValue, commit.rawValue, 0, 0) + entries
    }

    static func words(_ numbers: UInt64...) -> [UInt8] {
        numbers.flatMap { number in (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * $0)) } }
    }

    private static func halves(_ low: Int, _ high: Int) -> [UInt8] { words(UInt64(low) | UInt64(high) << 32) }
}

/// AppendEntries requests as no primary sends them.
@Suite struct AppendEntriesTests {
    private static let entry = ReplicationBytes.entry(Version(view: 2, count: 2), key: [1], value: [2, 3])

    @Test func anAppendIsAnsweredAtOnceWithViewAndLast() throws {
        let n2 = Replicas().n2
        let runs = ReplicationBytes.batch(view: 2, Self.entry) + ReplicationBytes.batch(view: 3, [])
        let positions = try n2.call(AppendEntriesRequest(batches: runs, now: 0)).positions
        #expect(positions == ReplicationBytes.words(2, 2 << 28 | 2, 0, 0, 0, 0))
        #expect(n2.record([1])?.value == [2, 3])
    }

    @Test func aCommitCountsOnlyAsFarAsTheEntriesGo() {
        let n2 = Replicas().n2
        let gap = ReplicationBytes.entry(Version(view: 2, count: 3), key: [1], value: [])
        _ = n2.submit(
            AppendEntriesRequest(
                batches: ReplicationBytes.batch(view: 2, commit: Version(view: 2, count: 3), gap),
                now: 0
            )
        )
        #expect(n2.commit == Version(view: 2, count: 1) && n2.record([1]) == nil)
    }

    @Test func aMalformedStoreIsRefusedAsAWhole() {
        let n2 = Replicas().n2
        let whole = ReplicationBytes.batch(view: 2, Self.entry)
        let withoutKey = ReplicationBytes.entry(Version(view: 2, count: 3), key: [], value: [1])
        let faulty =
            (1..<whole.count).map { Array(whole[..<$0]) }
            + (1..<Self.entry.count).map { ReplicationBytes.batch(view: 2, Array(Self.entry[..<$0])) }
            + [0, 2, 1 << 32 - 1].map { ReplicationBytes.batch(shard: $0, view: 2, []) }
            + [ReplicationBytes.batch(view: 2, withoutKey)]
        for run in faulty {
            #expect(n2.submit(AppendEntriesRequest(batches: whole + run, now: 0)).error?.code == .invalidArgument)
        }
        #expect(n2.record([1]) == nil)
    }

    /// A replica that has taken them goes on to read, sweep, give its tail and lead.
    @Test(arguments: [false, true], 0..<10 as Range<UInt64>)
    func storesWithWrongNumbersEndNoProcess(isJoining: Bool, seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let replicas = Replicas(members: isJoining ? 2 : 3)
        let (n1, n2, n3) = (replicas.n1, replicas.n2, replicas.n3)
        replicas.publish(isJoining ? [n1, n2] : [n1, n2, n3], joining: isJoining ? [n3] : [])
        replicas.settle()
        var appliedCount = 0
        for _ in 0..<300 {
            let (last, next) = (n3.last, Version(rawValue: max(1, n3.last.rawValue &+ 1)))
            let entry = ReplicationBytes.entry(next, key: [UInt8(random.number(1...9))], value: [1])
            var run = ReplicationBytes.batch(view: replicas.view, commit: random.chance(0.2) ? last : .none, entry)
            for _ in 0..<random.number(1...2) {
                let (start, count) = (4 * random.number(0...run.count / 4 - 2), random.chance(0.5) ? 4 : 8)
                let byte: UInt8 = [0, 1, 0x7F, 0xFF, 0xFF].randomElement(using: &random)!
                run.replaceSubrange(start..<start + count, with: repeatElement(byte, count: count))
            }
            let now = [0, n3.now.milliseconds, .max].randomElement(using: &random)!
            #expect(!n3.submit(AppendEntriesRequest(batches: run, now: now)).isWaiting)
            if n3.last > last { appliedCount += 1 }
            _ = n3.submit(GetRequest(key: [UInt8(random.number(1...9))], withMetadata: true))
        }
        #expect(appliedCount > 0)
        n3.maintain(milliseconds: 10_000)
        #expect(n3.submit(GatherRequest(shard: 1, view: replicas.view, after: .none, views: [])).response != nil)
        replicas.publish([n3])
        #expect(!n3.submit(SetRequest(key: [1], value: [1])).isWaiting)
        #expect(n3.submit(GetShardContentsRequest(shard: 1)).response != nil)
        n3.maintain(milliseconds: 100_000)
    }
}
