import KVCore
import KVDiskLog
import KVOperations
import KVShardMap

extension RepairPlan {
    /// Where a record of the backups was found.
    struct Source {
        let shard: Int
        /// The index of the full backup, or nil for a round.
        let base: Int?
        /// When that backup ended, in milliseconds since 1970.
        let time: UInt64
        /// The record's number among all that `read` passes on, from 0.
        let ordinal: Int
    }

    /// An upper bound for the ordinals.
    var recordCount: Int { bases.values.reduce(0) { $0 + $1.survey.recordCount } + recordCounts.values.reduce(0, +) }

    var readsAhead: Bool {
        bases.values.allSatisfy(\.archive.readsAhead) && backups.folder.map { $0.disk is FileDisk } ?? true
    }

    /// Passes `body` the records of the shards to repair, always in the same order: those of the bases, and then those
    /// of the rounds. That includes the rounds after the loss.
    func read(_ body: (LogRecord, Source) -> Void) throws(CommandFailure) {
        var count = 0
        for (index, base) in bases.sorted(by: { $0.key < $1.key }) {
            let isUsed = (0...routing.shardCount).map { parts[$0]?.contains { $0.base == index } == true }
            let time = (base.label.endedAt ?? base.label.takenAt).milliseconds
            try base.archive.readAgain(0, base.survey) { entry, key, _ in
                let shard = routing.shard(of: key)
                guard isUsed[shard], case .record(let record) = entry else { return }
                body(record, Source(shard: shard, base: index, time: time, ordinal: count))
                count += 1
            }
        }
        let floors = (0...routing.shardCount).map { floor(of: $0).map { max($0, ShardReader.beginning) } }
        for round in backups.rounds where recordCounts[round.ended] != nil {
            do throws(DiskError) {
                try backups.folder?.open(round.ended).read { record in
                    let shard = routing.shard(of: record.key)
                    // A shard that failed during the round may have left some of its records.
                    guard let floor = floors[shard], record.version > floor, !round.pieces[shard - 1].since.isNone
                    else { return }
                    body(record, Source(shard: shard, base: nil, time: round.ended, ordinal: count))
                    count += 1
                }
            } catch { throw CommandFailure("\(error); run the command again") }
        }
    }

    /// Returns the part in whose range a record was lost, or nil if it was not lost.
    func part(losing version: Version, from source: Source) -> Part? {
        guard let parts = parts[source.shard] else { return nil }
        // A base has only records of its branch, even those that an earlier recovery took from a damaged copy.
        return parts.first { part in
            part.range.contains(version)
                && (part.branch.includes(version) || part.base != nil && part.base == source.base)
        }
    }
}
