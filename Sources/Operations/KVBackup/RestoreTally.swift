import KVCore
package import KVOperations
import KVRedisKeys
import KVShardMap

/// A `Restore` or a `Repair`.
package protocol RestoreJob: Sendable {
    var listener: RestoreListener { get set }

    /// Changes the cluster. After a failure some keys may have been changed, and it is safe to run it again.
    func run(_ transfer: Transfer) async throws(CommandFailure) -> RestoreCounts

    /// A dry run: counts what `run` would do, and changes nothing.
    func forecast(_ transfer: Transfer) async throws(CommandFailure) -> RestoreCounts
}

/// The numbers of records, as `--json` prints them.
package struct RestoreCounts: Encodable, Sendable {
    package var restored = 0
    package var skipped = 0
    /// How many of the restored records replace a value. Only a dry run has it.
    package var overwritten: Int?
    /// How many keys could not be restored, or nil if there are none.
    package var failed: Int?
    /// How many keys were left because they are newer than the archive's. Only `RestoreRule.ifOlder` has it.
    package var newer: Int?
    /// How many keys were deleted because the cluster had lost their deletes, or nil if there are none.
    package var deleted: Int?
    /// How many such keys were kept because their database is protected, or nil if there are none.
    package var protected: Int?
    /// How many keys were kept because it is unknown whether they were deleted, or nil if there are none.
    package var undecided: Int?
}

/// A key that `RestoreRule.ifOlder` keeps, deletes or recreates.
package struct KeyNotice: Sendable {
    /// `RestoreCounts` describes the cases.
    package enum Kind: String, Sendable {
        case newer, deleted, protected, undecided
        /// The key was absent. Versions cannot tell whether it was lost, or deleted after the backup.
        case recreated
    }

    package let kind: Kind
    /// The key of its record in the cluster.
    package let key: [UInt8]
    /// For `newer`, the archive's value as it is stored, if it has one.
    package let value: [UInt8]?
}

/// Is told what a restore has to say.
package struct RestoreListener: Sendable {
    package var onKey: @Sendable (KeyNotice) async -> Void = { _ in }
    /// Is told of each key that cannot be restored.
    package var onFailure: @Sendable (String) -> Void = { _ in }
    package var onWarning: @Sendable (String) -> Void = { _ in }
    package var onNote: @Sendable (String) -> Void = { _ in }

    package init() {}

    func noteSharding(of database: Int) {
        onNote("this restore shards database \(database), as in the backup; that cannot be undone")
    }
}

/// A key of the cluster that an archive shows as deleted, or may do so.
struct DeleteFinding {
    enum Verdict: Equatable {
        /// Versions prove that the key was deleted after the cluster's value was written.
        case delete
        /// The same, but `shardkv redis protect` forbids bulk deletions in the key's database.
        case protected(database: Int)
        /// The cluster's value was written later. That write may have renewed a value that should have been gone.
        case newer
        /// The archive lacks the key, but that proves nothing.
        case undecided
    }

    let key: [UInt8]
    /// The version of the cluster's value.
    let version: Version
    let verdict: Verdict
}

/// Writes and deletes keys for a restore, or predicts that, and counts and reports the outcomes.
struct RestoreTally {
    private(set) var counts: RestoreCounts
    /// The databases in which deletes were not applied.
    private(set) var protectedDatabases: Set<Int> = []
    /// The shards with a key that could not be restored.
    private(set) var failedShards: Set<Int> = []

    private let writer: RecordWriter
    private let listener: RestoreListener
    private let rule: RestoreRule
    private let isDryRun: Bool

    init(_ writer: RecordWriter, _ listener: RestoreListener, rule: RestoreRule, isDryRun: Bool) {
        self.writer = writer
        self.listener = listener
        self.rule = rule
        self.isDryRun = isDryRun
        counts = RestoreCounts(overwritten: isDryRun ? 0 : nil, newer: rule == .ifOlder ? 0 : nil)
    }

    mutating func skip() { counts.skipped += 1 }

    mutating func fail(_ message: String) {
        listener.onFailure(message)
        counts.failed = (counts.failed ?? 0) + 1
    }

    mutating func fail(_ key: [UInt8], _ reason: String) {
        failedShards.insert(key.withUnsafeBytes(writer.routing.shard(of:)))
        fail("key \(Quoting.excerpt(record: key)): \(reason)")
    }

    mutating func note(_ kind: KeyNotice.Kind, _ key: [UInt8], value: [UInt8]? = nil) async {
        // A script is named after its content, so a newer one is no different.
        guard case .key = RecordRole(ofRecord: key) else {
            if kind == .recreated { counts.restored += 1 } else { skip() }
            return
        }
        switch kind {
        case .newer: counts.newer? += 1
        case .deleted: counts.deleted = (counts.deleted ?? 0) + 1
        case .protected: counts.protected = (counts.protected ?? 0) + 1
        case .undecided: counts.undecided = (counts.undecided ?? 0) + 1
        case .recreated: counts.restored += 1
        }
        await listener.onKey(KeyNotice(kind: kind, key: key, value: value))
    }

    mutating func apply(_ findings: [DeleteFinding]) async throws {
        var tombstones: [RecordArchive.Record] = []
        for finding in findings {
            switch finding.verdict {
            case .newer: await note(.newer, finding.key)
            case .undecided: await note(.undecided, finding.key)
            case .protected(let database):
                protectedDatabases.insert(database)
                await note(.protected, finding.key)
            case .delete where isDryRun: await note(.deleted, finding.key)
            case .delete:
                // This version is above the value that was examined, but not above any later one.
                let version = Version(rawValue: finding.version.rawValue + 1)
                tombstones.append(.init(key: finding.key, value: [], deadline: 0, version: version, isDeleted: true))
            }
        }
        for (record, outcome) in try await writer.write(tombstones) {
            switch outcome {
            case .success(let fate): await note(fate == .newer ? .newer : .deleted, record.key)
            case .failure(let failure): fail(record.key, "it cannot be deleted: \(failure.message)")
            }
        }
    }

    mutating func write(_ records: [RecordArchive.Record]) async throws {
        for (record, outcome) in isDryRun ? try await writer.predict(records) : try await writer.write(records) {
            switch outcome {
            case .failure(let failure): fail(record.key, failure.message)
            case .success(.newer): await note(.newer, record.key, value: record.value)
            case .success(.leftOut): skip()
            case .success(.written) where rule == .ifOlder: await note(.recreated, record.key)
            case .success(let fate):
                counts.restored += 1
                if fate == .overwrites { counts.overwritten? += 1 }
            }
        }
    }
}
