import KVCore
import KVDiskLog
import KVRedisKeys
import KVShardMap

/// Finds the rounds in which unusually many keys were deleted.
///
/// Most tombstones say nothing about that: their keys have expired, or were created and deleted between two rounds, as
/// locks are. So it follows the keys through all backups, or a sample of them if they are many.
struct DeletionSurvey {
    private struct Key {
        let version: Version
        let deadline: UInt64
        let hash: UInt32
    }

    private struct Round {
        /// The deleted keys that the previous backup had, and all keys of that backup, both estimated from the sample.
        let deletes: Int
        let keys: Int
        /// How many keys each one in the sample stands for.
        let weight: Int
    }

    private static let maxKeys = 400_000

    private var keys: [KeyDigest: Key] = [:]
    /// The sample has the keys whose hash begins with so many zero bits.
    private var zeroBits = 0
    private var rounds: [Round] = []

    /// Follows a record of a full backup or a round.
    /// - Parameter time: when its backup ended, in milliseconds since 1970.
    /// - Returns: how many deletes of lasting keys it stands for.
    @discardableResult
    mutating func note(_ record: LogRecord, at time: UInt64) -> Int {
        let hash = RoutingHash.fnv1(record.key) &* 0x9E37_79B1
        guard hash.leadingZeroBitCount >= zeroBits, record.version > ShardReader.beginning,
            RecordGroup(ofRecord: record.key)?.kind ?? .key == .key
        else { return 0 }
        let digest = KeyDigest(record.key)
        let old = keys[digest]
        guard record.version >= old?.version ?? .none else { return 0 }
        guard record.kind == .live else {
            keys[digest] = nil
            return old.map { $0.deadline == 0 || $0.deadline > time } == true ? 1 << zeroBits : 0
        }
        keys[digest] = Key(version: record.version, deadline: record.deadline, hash: hash)
        if keys.count > Self.maxKeys {
            zeroBits += 1
            keys = keys.filter { [zeroBits] in $0.value.hash.leadingZeroBitCount >= zeroBits }
        }
        return 0
    }

    /// Follows the next round. A damaged one counts as far as it can be read.
    mutating func add(_ round: IncrementalBackup, in folder: IncrementalBackupFolder) {
        let keyCount = keys.count << zeroBits
        var deletes = 0
        try? folder.open(round.ended).read { deletes += note($0, at: round.ended) }
        rounds.append(Round(deletes: deletes, keys: keyCount, weight: 1 << zeroBits))
    }

    /// For each round, whether it has deleted ten times as many keys as a usual round and at least a hundred, or twice
    /// as many and a tenth of all keys.
    var isBurst: [Bool] {
        let usual = ([0] + rounds.map(\.deletes)).sorted()[rounds.count / 2]
        return rounds.map { round in
            round.deletes >= max(100 * round.weight, 10 * usual)
                || round.deletes - usual >= max(10 * round.weight, usual, round.keys / 10)
        }
    }
}
