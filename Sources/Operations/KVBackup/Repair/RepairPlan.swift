import KVCore
import KVDiskLog
import KVMetadata
import KVOperations
import KVShardMap

/// Finds the backups of each lost range, and what they lack (rule B7 of docs/internals/change-capture.md). Times are in
/// milliseconds since 1970.
struct RepairPlan: Sendable {
    /// A full backup that has been read once.
    struct Base: Sendable {
        let archive: RecordArchive
        let survey: RecordArchive.Survey
        let label: BackupLabel
        /// Whether it has every key that existed at its positions.
        let isComplete: Bool
    }

    /// A lost range, and the backups that lead into it.
    struct Part: Sendable {
        let branch: LostBranch
        /// The index of the branch's most advanced full backup, and the shard's position in it.
        var base: Int?
        var basePosition = Version.none
        /// The rounds have all changes from this version on. It is `.none` if they continue the base without a gap.
        var unbrokenFrom = Version.none
        /// Whether files are missing at the end of the branch.
        var lacksEnd = false
        /// Whether the rounds have each delete between the range's beginning and the base.
        var hasEarlierDeletes = true
        /// The backups' last position in the range, or `.none` if they end before it.
        var end = Version.none
        /// The position up to which an earlier repair from other backups has applied the range.
        var done = Version.none

        var range: LostRange { branch.range }
        var hasHole: Bool { unbrokenFrom > range.position || lacksEnd }
    }

    let routing: KeyRouting
    /// The ranges to repair, by shard.
    private(set) var parts: [Int: [Part]] = [:]
    /// By their indices among the full backups.
    private(set) var bases: [Int: Base] = [:]
    /// The intact rounds that the shards need, and their numbers of records, by their times.
    private(set) var recordCounts: [UInt64: Int] = [:]
    /// The shards whose backups lack changes in the middle of a range, and those whose backups end before it.
    private(set) var shardsWithHoles: [Int] = []
    private(set) var unreachedShards: [Int] = []
    /// The damaged files that older ones replace.
    private(set) var warnings: [String] = []

    private(set) var backups: BackupSet
    private let allowsDamage: Bool
    private let estimated: Set<Int>
    private var damagedBases: Set<Int> = []
    private var damagedRounds: Set<UInt64> = []

    /// Returns nil unless the backups began before a loss.
    /// - Parameter allowsDamage: whether to use damaged full backups that were named, and ranges with holes.
    init?(_ given: BackupSet, _ losses: ClusterLosses, routing: KeyRouting, allowsDamage: Bool) throws(CommandFailure) {
        self.routing = routing
        self.allowsDamage = allowsDamage
        backups = given
        estimated = try backups.estimatePositions(by: routing)
        var followsBackups = false
        for (shard, known) in losses.shards.sorted(by: { $0.key < $1.key }) {
            let positions = backups.positions(of: shard)
            let branches = LostBranch.all(known.ranges).filter { positions.contains(where: $0.range.follows) }
            if branches.isEmpty { continue }
            followsBackups = true
            try plan(shard, branches, among: known.ranges, positions)
        }
        guard followsBackups else { return nil }
        // A backup without positions shows only where a shard's last write was, and not when it was taken.
        if !estimated.isEmpty, !parts.isEmpty { unreachedShards = [] }
        let used = Set(parts.values.joined().compactMap(\.base))
        bases = bases.filter { used.contains($0.key) }
    }

    /// The version above which the rounds' records of a shard matter, or nil if the shard is not repaired.
    func floor(of shard: Int) -> Version? { parts[shard]?.map { min($0.basePosition, $0.range.position) }.min() }

    /// The databases that were sharded when the last backups of the lost ranges were taken. A gap in the rounds may
    /// have the layout record itself.
    var shardedDatabases: Set<Int> {
        var times: Set<UInt64> = []
        for (shard, parts) in parts {
            for part in parts {
                let last = backups.rounds.last { part.branch.includes($0.pieces[shard - 1].position) }
                if let last { times.insert(last.ended) }
            }
        }
        let settings = bases.values.map(\.survey.databases) + times.map { backups.folder?.databaseSettings(at: $0) }
        return Set(settings.flatMap { $0?.sharded ?? [] })
    }

    private mutating func plan(_ shard: Int, _ branches: [LostBranch], among all: [LostRange], _ positions: [Version])
        throws(CommandFailure)
    {
        var open: [Part] = []
        for branch in branches.reversed() {
            // A later loss may have taken the earlier repair with it.
            let repair = branch.range.repairedIn
            let isUndone = open.contains { later in
                later.range.view > repair && max(later.range.position, later.basePosition).view < repair
            }
            let done = isUndone ? .none : branch.range.repairedThrough
            let end = positions.filter { branch.range.contains($0) && branch.includes($0) }.max() ?? .none
            guard repair == 0 || isUndone || end > done else { continue }
            var part = try part(branch, of: shard)
            (part.end, part.done) = (end, done)
            open.append(part)
        }
        guard !open.isEmpty else { return }
        // Older ranges may have been forgotten.
        let oldest = all.count < ShardView.maxGaps ? nil : all[all.count - ShardView.maxGaps].position
        let mayLackRanges = positions.contains { $0 > ShardReader.beginning && $0.view < oldest?.view ?? 0 }
        if mayLackRanges || open.contains(where: \.hasHole) {
            shardsWithHoles.append(shard)
            guard allowsDamage else { return }
        }
        let reached = open.filter { positions.contains(where: $0.range.contains) }
        if reached.count < open.count { unreachedShards.append(shard) }
        guard !reached.isEmpty else { return }
        parts[shard] = reached
        for round in backups.rounds
        where round.bytes > 0 && round.pieces[shard - 1].position > floor(of: shard) ?? .none {
            _ = isIntact(round)
        }
    }

    private mutating func part(_ branch: LostBranch, of shard: Int) throws(CommandFailure) -> Part {
        var part = Part(branch: branch)
        let positions = backups.fullBackups.map { $0.label.position(of: shard) }
        let candidates = branch.bases(among: positions)
        for index in candidates where part.base == nil {
            guard try open(index) else { continue }
            part.base = index
            part.basePosition = positions[index]
        }
        let label = part.base.map { backups.fullBackups[$0].label }
        let run = follow(branch, of: shard, from: part.basePosition)
        part.unbrokenFrom = run.unbrokenFrom
        let lastSeen = max(run.lastSeen, (label?.endedAt ?? label?.takenAt)?.milliseconds ?? 0)
        part.lacksEnd =
            candidates.contains { positions[$0] > max(run.end, part.range.position) }
            || lacksRound(after: lastSeen, of: shard, before: part.range)
        if part.basePosition > part.range.position, !part.range.position.isNone {
            let earlier = follow(branch, of: shard, from: part.range.position, through: part.basePosition)
            part.hasEarlierDeletes = earlier.unbrokenFrom.isNone && earlier.end >= part.basePosition
        }
        return part
    }

    /// Follows a shard's rounds on one branch.
    /// - Returns: the end of their last gap, their last position, and the time of the last round with that position.
    private mutating func follow(
        _ branch: LostBranch,
        of shard: Int,
        from start: Version,
        through limit: Version? = nil
    )
        -> (unbrokenFrom: Version, end: Version, lastSeen: UInt64)
    {
        var run = (unbrokenFrom: Version.none, end: start, lastSeen: UInt64(0))
        for round in backups.rounds where limit.map({ run.end < $0 }) ?? true {
            let piece = round.pieces[shard - 1]
            guard !piece.since.isNone, piece.position >= run.end, branch.includes(piece.position) else { continue }
            if piece.since > run.end { run.unbrokenFrom = piece.since }
            if piece.position > run.end, !isIntact(round) { run.unbrokenFrom = piece.position }
            run.end = piece.position
            run.lastSeen = round.ended
        }
        return run
    }

    /// Whether a file is missing or damaged between a time and the first round that has noticed the shard's failure.
    private func lacksRound(after time: UInt64, of shard: Int, before range: LostRange) -> Bool {
        var previous = time
        for round in backups.rounds where round.ended > time {
            if round.previous > previous { return true }
            let piece = round.pieces[shard - 1]
            if piece.since.isNone || piece.position.view >= range.view { return false }
            previous = round.ended
        }
        return backups.unreadableRounds.contains { $0 > previous }
    }

    /// Reads a full backup, and returns whether it can be used.
    /// - Throws: if it is damaged, and was named without `allowsDamage`.
    private mutating func open(_ index: Int) throws(CommandFailure) -> Bool {
        if bases[index] != nil || damagedBases.contains(index) { return bases[index] != nil }
        let backup = backups.fullBackups[index]
        let archive = try backup.open()
        let survey = try archive.read()
        if let fault = survey.faults.first {
            let isNamed = backups.folder == nil
            if isNamed, !allowsDamage { throw CommandFailure("\(fault); add --allow-damage to use what is left") }
            warnings.append(fault)
            guard isNamed else {
                damagedBases.insert(index)
                return false
            }
        }
        let isComplete = survey.faults.isEmpty && !estimated.contains(index)
        bases[index] = Base(archive: archive, survey: survey, label: backup.label, isComplete: isComplete)
        return true
    }

    private mutating func isIntact(_ round: IncrementalBackup) -> Bool {
        if recordCounts[round.ended] != nil || damagedRounds.contains(round.ended) {
            return recordCounts[round.ended] != nil
        }
        var count = 0
        do throws(DiskError) { try backups.folder?.open(round.ended).read { _ in count += 1 } } catch {
            warnings.append("\(error)")
            damagedRounds.insert(round.ended)
            return false
        }
        recordCounts[round.ended] = count
        return true
    }
}
