import KVAdmin
import KVCore
import KVOperations
import KVWire

/// Copies an ordinary database into its sharded layout: a snapshot, and then rounds of changes (rule M2 of
/// docs/internals/change-capture.md).
final class DatabaseCopier {
    /// The copy is of no use, and must begin again.
    struct Spoiled: Error {
        let reason: String
    }

    /// How much is written at once. It is little enough that the applications' calls do not queue for long.
    private static let portion = (count: 8192, bytes: 4 << 20)
    /// Changes are collected this often however long the writes take, because tombstones last only a minute.
    private static let collectionInterval = Duration.seconds(5)

    /// The version of the ordinary layout's shard up to which changes are collected.
    private var position = Version.none
    private(set) var hasRecords = false

    private let database: Int
    private let shard: Int
    private let reader: ShardReader
    private let guards: ShardGuards
    private let transfer: Transfer
    private var records: ShardedRecords
    /// The newest version that has been read, and the view above which the other shards' versions are known to be.
    private var newest = Version.none
    private var raisedView: UInt64 = 0
    private var collected = ChangeSet()
    private var collectedAt: ContinuousClock.Instant
    private var unwritten: (changes: [RecordChange], bytes: Int) = ([], 0)

    private var now: ContinuousClock.Instant { reader.session.clock.now }

    init(of database: Int, in shard: Int, _ reader: ShardReader, _ guards: ShardGuards, _ transfer: Transfer) {
        self.database = database
        self.shard = shard
        self.reader = reader
        self.guards = guards
        self.transfer = transfer
        records = ShardedRecords(of: database)
        collectedAt = reader.session.clock.now
    }

    /// - Parameter progress: is told how many keys have been read.
    func copySnapshot(progress: (Int) -> Void) async throws {
        // The rounds begin before the snapshot, so the first one repeats a few of its records.
        position = try await transfer.retry { try await reader.position(of: shard) }
        var keyCount = 0
        var interruption: (any Error)?
        do throws(CommandFailure) {
            try await reader.read(shard, asSnapshot: true) { page throws(CommandFailure) in
                do {
                    for change in changes(in: page) {
                        guard let converted = records.convert(change) else { continue }
                        keyCount += 1
                        try await write(converted)
                    }
                    try await collectIfDue()
                    progress(keyCount)
                } catch {
                    interruption = error
                    throw CommandFailure(wrapping: error)
                }
            }
        } catch { throw interruption ?? Spoiled(reason: error.message) }
        try await finishPass()
    }

    /// Copies all changes that were acknowledged before this call.
    func copyRound() async throws {
        try await collect()
        for change in exchange(&collected, with: ChangeSet()).changes {
            if let converted = records.convert(change) { try await write(converted) }
        }
        try await finishPass()
    }

    func copyRoots() async throws {
        for root in records.roots { try await write(root) }
        try await flush()
    }

    private func finishPass() async throws {
        for page in records.takePages() { try await write(page) }
        try await flush()
    }

    private func changes(in page: [ShardValue]) -> [RecordChange] {
        let now = now
        newest = page.reduce(newest) { max($0, $1.version) }
        return page.filter { ShardedRecords.isData($0.key, of: database, inSlots: false) }.map {
            RecordChange($0, arrivedAt: now)
        }
    }

    private func collect() async throws {
        let answer = try await transfer.retry {
            try await reader.changes(of: shard, since: position) { page in
                for change in changes(in: page) { collected.add(change) }
            }
        }
        if answer.isGap {
            throw Spoiled(
                reason:
                    "the nodes discarded tombstones that the copy needs, because of a long pause or a lack of memory"
            )
        }
        position = answer.position
        collectedAt = now
    }

    private func collectIfDue() async throws {
        if collectedAt.duration(to: now) > Self.collectionInterval { try await collect() }
    }

    private func write(_ change: RecordChange) async throws {
        hasRecords = true
        unwritten.changes.append(change)
        unwritten.bytes += change.bytes
        guard unwritten.changes.count >= Self.portion.count || unwritten.bytes >= Self.portion.bytes else { return }
        try await flush()
        try await collectIfDue()
    }

    /// Writes the changes with versions above all that the ordinary layout has had so far (M3).
    private func flush() async throws {
        newest = max(newest, position)
        if newest.view > raisedView {
            try await reader.session.raiseVersions(of: guards.shards.filter { $0 != shard }, above: newest, transfer)
            raisedView = newest.view
        }
        try await guards.write(exchange(&unwritten, with: ([], 0)).changes)
    }
}
