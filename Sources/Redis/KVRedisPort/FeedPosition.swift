internal import KVCore
internal import KVServerProtocol
internal import KVShardMap
internal import KVWire

/// How far a `FeedReader` has come. Two readers can become one if their positions are *equivalent*: the feed has no
/// change between their cursors.
///
/// The cursors themselves are rarely equal, because any write to a shard advances them. But in each shard, a reader
/// knows that the feed is quiet from its last change up to its cursor. The positions are equivalent if those ranges
/// overlap in every shard.
struct FeedPosition {
    private struct QuietRange {
        let shard: Int
        let start: Version
        let end: Version
    }

    private(set) var cursor: [UInt8]
    /// The cursor at which the reader began. It knows nothing of earlier changes.
    private let firstCursor: [UInt8]
    /// The version of each shard's last change since then.
    private var lastChanges: [Int: Version] = [:]

    init(cursor: [UInt8]) {
        self.cursor = cursor
        firstCursor = cursor
    }

    mutating func advance(by answer: WatchResponse, shardOfKey: ([UInt8]) -> Int) {
        cursor = answer.cursor
        for change in answer.changes {
            let shard = shardOfKey(change.key)
            lastChanges[shard] = max(change.version, lastChanges[shard] ?? .none)
        }
    }

    func isEquivalent(to other: FeedPosition) -> Bool {
        guard let own = quietRanges, let others = other.quietRanges else { return false }
        return own.elementsEqual(others) { $0.shard == $1.shard && max($0.start, $1.start) <= min($0.end, $1.end) }
    }

    /// The position for another reader that goes on from here. Its watch gets a new id, because a node keeps only one
    /// watcher for each.
    /// - Parameter number: differs for each branch.
    func branch(number: UInt64) -> FeedPosition {
        guard var branched = WatchCursor(cursor) else { return FeedPosition(cursor: cursor) }
        var random = SeededRandom(seed: branched.header.id ^ number)
        branched.header.id = random.next()
        return FeedPosition(cursor: branched.bytes)
    }

    /// Nil while a node scans its table for the reader, which finds changes in no order.
    private var quietRanges: [QuietRange]? {
        guard let current = WatchCursor(cursor), let first = WatchCursor(firstCursor),
            current.shards.allSatisfy({ $0.position.pass == nil })
        else { return nil }
        return zip(first.shards, current.shards).map { first, current in
            let unknown = max(first.position.since, first.position.pass?.through ?? .none)
            let start = max(unknown, lastChanges[current.number] ?? .none)
            return QuietRange(shard: current.number, start: start, end: current.position.since)
        }
    }
}
