import KVCore
import KVDiskLog
import KVHistory
import KVShardMap
import SimulatedDisk

/// A node's shards and its log through several lives on a disk at its worst. After each life, every shard must be
/// exactly as it was at one moment, and not older than the log has promised.
struct LogHistory {
    /// What a program that uses the log must not do (docs/internals/write-ahead-log.md).
    enum Mistake: CaseIterable {
        case appendsBeforeItStores
        case changesAppenders
        case finishesDuringAWrite
        case dropsExpiredValuesWhileLoading
    }

    struct Scenario {
        var seed: UInt64
        var ablations: LogAblations = []
        var mistake: Mistake?
        /// How the disk behaves while it has power.
        var hasFailures = false
        /// Whether a bit of a file may flip between two lives.
        var hasDamage = false
        /// The first life ends at this call of the disk's.
        var cutAt: Int?
    }

    /// How a life ends. A log that closes with a gap counts as cut.
    private enum End { case cut, mayBeClosed, closed }

    /// One step of a shard. A key begins with the number of its shard.
    private enum Change {
        case rows([Row])
        /// The row has the new version and deadline.
        case renewal(Row, previous: Version)
        case event(ShardEvent)
    }

    private struct Copy: Equatable {
        var rows: [String: Row] = [:]
        var position = Version.none

        mutating func apply(_ change: Change) {
            switch change {
            case .rows(let changed):
                for row in changed { rows[row.key] = row.kind == .live ? row : nil }
                position = max(position, changed[0].version)
            case .renewal(let row, let previous):
                position = max(position, row.version)
                guard var renewed = rows[row.key], renewed.version == previous else { return }
                (renewed.version, renewed.deadline) = (row.version, row.deadline)
                rows[row.key] = renewed
            case .event(.isAt(let version)): position = version
            case .event: self = Copy()
            }
        }
    }

    private struct Shard {
        /// All states of this life. The last one is in memory.
        var moments: [Copy]
        /// The index of the moment that the log has called durable.
        var durable = 0
        /// A write that was interrupted between the table and the log. It holds the shard's lock.
        var unfinished: Change?

        var copy: Copy { moments[moments.count - 1] }

        mutating func store(_ change: Change) {
            moments.append(copy)
            moments[moments.count - 1].apply(change)
        }
    }

    private struct Sweep {
        var checkpoint: Checkpoint
        var appender: LogAppender
        var shard = 0
        /// The shard's keys that are not written yet.
        var rest: [String]
    }

    private let scenario: Scenario
    private var random: SeededRandom
    let disk: SimulatedDisk
    private var now: UInt64 = 1_000_000
    private var counter: UInt64 = 0

    private var log: WriteAheadLog!
    private var appenders: [LogAppender] = []
    private var sweep: Sweep?
    private var shards = [Shard](repeating: Shard(moments: [Copy()]), count: shardCount)
    /// A file was damaged, and no checkpoint has followed.
    private var isDamaged = false
    private(set) var violations: [String] = []

    static let identity = LogIdentity(cluster: "c1", node: "n1")
    private static let shardCount = 3

    init(_ scenario: Scenario) {
        self.scenario = scenario
        random = SeededRandom(seed: scenario.seed)
        disk = SimulatedDisk(seed: scenario.seed)
    }

    private var configuration: WriteAheadLog.Configuration {
        var configuration = WriteAheadLog.Configuration()
        configuration.segmentBytes = 8 << 10
        configuration.frameBytes = 512
        if scenario.hasFailures { configuration.maxBufferedBytes = 2 << 10 }
        configuration.ablations = scenario.ablations
        return configuration
    }

    mutating func run(lives: Int = 6) {
        if let cut = scenario.cutAt { disk.cutPower(after: cut) }
        recover(after: .cut)
        for life in 0..<lives where violations.isEmpty {
            if life > 0 || scenario.cutAt == nil, random.chance(0.7) { disk.cutPower(after: random.number(0...600)) }
            for _ in 0..<random.number(20...400) where disk.isPowered && violations.isEmpty { step() }
            endLife()
        }
    }

    // MARK: A life

    private mutating func step() {
        switch random.number(0...99) {
        case 0..<58: write(to: random.number(0...Self.shardCount - 1))
        case 58..<75: flush()
        case 75..<79: passTime()
        case 79..<84: _ = log.tidy()
        case 84..<98: sweepOn()
        default: if scenario.hasFailures { changeDisk() }
        }
        log.checkInvariants()
    }

    private mutating func passTime() {
        for shard in shards.indices { finishWrite(to: shard) }
        now += UInt64(random.number(1...30))
    }

    private mutating func makeRow(of shard: Int, key number: Int) -> Row {
        let key = "\(shard)k\(number)"
        if random.chance(0.25) { return Row(deleted: key, at: counter) }
        let size = random.chance(0.1) ? random.number(0...3000) : 24
        let deadline = random.chance(0.4) ? now + UInt64(random.number(1...60)) : 0
        return Row(key, "\(counter)" + String(repeating: "v", count: size), at: counter, deadline: deadline)
    }

    private mutating func makeChange(of shard: Int) -> Change {
        counter += 1
        let number = random.number(1...4)
        switch random.number(0...49) {
        case 0: return .event(.isErased)
        case 1..<5: return .event(.isAt(Version(rawValue: counter)))
        case 5..<15: return .rows([makeRow(of: shard, key: number), makeRow(of: shard, key: number + 1)])
        case 15..<25:
            guard let old = shards[shard].copy.rows["\(shard)k\(number)"] else { fallthrough }
            return .renewal(Row(old.key, "", at: counter, deadline: now + 1_000_000), previous: old.version)
        default: return .rows([makeRow(of: shard, key: number)])
        }
    }

    private mutating func write(to shard: Int) {
        finishWrite(to: shard)
        let change = makeChange(of: shard)
        if scenario.mistake == .appendsBeforeItStores { append(change, of: shard) } else { shards[shard].store(change) }
        shards[shard].unfinished = change
        if random.chance(0.75) { finishWrite(to: shard) }
    }

    private mutating func finishWrite(to shard: Int) {
        guard let change = shards[shard].unfinished.take() else { return }
        if scenario.mistake == .appendsBeforeItStores { shards[shard].store(change) } else { append(change, of: shard) }
    }

    private mutating func append(_ change: Change, of shard: Int) {
        let appender = appenders[scenario.mistake == .changesAppenders ? random.number(0...1) : shard % 2]
        switch change {
        case .rows(let rows) where rows.count == 1: appender.append(rows[0], of: shard)
        case .rows(let rows):
            rows[0].withRecord { first in
                rows[1].withRecord { appender.append(together: [LogEntry.record(first), .record($0)], of: shard) }
            }
        case .renewal(let row, let previous):
            row.withRecord {
                let renewal = LogExpiryUpdate(
                    key: $0.key,
                    previous: previous,
                    version: $0.version,
                    deadline: $0.deadline
                )
                appender.append(together: [LogEntry.renewal(renewal)], of: shard)
            }
        case .event(let event): appender.append(event, of: shard)
        }
    }

    private mutating func flush() {
        guard log.flush(now: now), !log.hasGap else { return }
        for (index, shard) in shards.enumerated() {
            let isAhead = shard.unfinished != nil && scenario.mistake != .appendsBeforeItStores
            shards[index].durable = shard.moments.count - (isAhead ? 2 : 1)
        }
    }

    private mutating func sweepOn() {
        guard var sweep else {
            guard let checkpoint = try? log.beginCheckpoint(bytes: 1500) else { return }
            let keys = shards[0].copy.rows.keys.sorted()
            sweep = Sweep(checkpoint: checkpoint, appender: checkpoint.makeAppender(), rest: keys)
            return
        }
        for key in sweep.rest.prefix(3) {
            if let row = shards[sweep.shard].copy.rows[key] { sweep.appender.append(row, of: sweep.shard) }
        }
        sweep.rest.removeFirst(min(3, sweep.rest.count))
        if sweep.rest.isEmpty {
            sweep.appender.append(.isAt(shards[sweep.shard].copy.position), of: sweep.shard)
            sweep.shard += 1
            if sweep.shard < Self.shardCount { sweep.rest = shards[sweep.shard].copy.rows.keys.sorted() }
        }
        self.sweep = nil
        do {
            try sweep.checkpoint.write()
            guard sweep.shard == Self.shardCount else { return self.sweep = sweep }
            if scenario.mistake != .finishesDuringAWrite { passTime() }
            try sweep.checkpoint.finish()
            isDamaged = false
        } catch {
            sweep.checkpoint.cancel()
        }
    }

    private mutating func changeDisk() {
        let isFull = random.chance(0.4)
        let failures = isFull ? 0 : [0, 0, 0.02, 0.2, 1].randomElement(using: &random)!
        let used = disk.usedBytes
        disk.setFaults {
            $0.failures = failures
            $0.capacity = isFull ? used : .max
        }
    }

    // MARK: Between two lives

    private mutating func endLife() {
        sweep = nil
        var end = End.cut
        if disk.isPowered, random.chance(0.5) {
            end = .mayBeClosed
            passTime()
            if (try? log.close()) != nil { end = log.hasGap ? .cut : .closed }
        }
        disk.cutPower(after: 0)
        disk.restart()
        disk.setFaults { $0 = .init() }
        let damaged = scenario.hasDamage && random.chance(0.5) ? damage() : nil
        recover(after: end, damaged: damaged)
    }

    /// Flips a bit of any file.
    private mutating func damage() -> String? {
        let manifest = String(decoding: disk.contents(of: "manifest") ?? [], as: UTF8.self)
        let files: [[Substring]] = manifest.split(separator: "\n").map { $0.split(separator: " ") }
        let listed: [String] = files.compactMap { $0.count >= 8 ? "\($0[0])-\($0[1])" : nil }
        let name =
            random.chance(0.5)
            ? ["manifest", "manifest.copy"].randomElement(using: &random)!
            : listed.randomElement(using: &random) ?? "manifest"
        guard let bytes = disk.contents(of: name), !bytes.isEmpty else { return nil }
        disk.flipBit(random.number(0...(bytes.count * 8 - 1)), of: name)
        return name
    }

    /// Reads the directory until the power holds, and compares.
    private mutating func recover(after end: End, damaged: String? = nil) {
        var found: [Copy] = []
        while true {
            do {
                let logReplay = try LogReplay(disk: disk, identity: Self.identity, configuration: configuration)
                found = replay(logReplay)
                if disk.isPowered {
                    check(found, logReplay, after: end, damaged: damaged)
                    log = try logReplay.start(now: now)
                    break
                }
            } catch {
                if disk.isPowered {
                    violations.append("cannot start: \(error)")
                    return
                }
            }
            disk.restart()
        }
        appenders = (0..<2).map { _ in log.makeAppender() }
        shards = found.map { Shard(moments: [$0]) }
    }

    private func replay(_ logReplay: LogReplay) -> [Copy] {
        var copies = [Copy](repeating: Copy(), count: Self.shardCount)
        func shard(of key: UnsafeRawBufferPointer) -> Int { Int(key[0] - UInt8(ascii: "0")) }
        while logReplay.loadNext({ entry in
            switch entry {
            case .record(let record): copies[shard(of: record.key)].apply(.rows([Row(record)]))
            case .renewal(let renewal):
                let (key, index) = (String(decoding: renewal.key, as: UTF8.self), shard(of: renewal.key))
                let isExpired = TimeToLive.isExpired(deadline: copies[index].rows[key]?.deadline ?? 0, now: now)
                if isExpired, scenario.mistake == .dropsExpiredValuesWhileLoading { copies[index].rows[key] = nil }
                let row = Row(key, "", at: renewal.version.rawValue, deadline: renewal.deadline)
                copies[index].apply(.renewal(row, previous: renewal.previous))
            case .shard(let shard, let event): copies[shard].apply(.event(event))
            }
        }) {}
        return copies
    }

    private mutating func check(_ found: [Copy], _ logReplay: LogReplay, after end: End, damaged: String?) {
        let report = logReplay.report
        // One copy of the manifest is enough.
        if damaged?.hasPrefix("manifest") == false { isDamaged = true }
        if !report.faults.isEmpty, !isDamaged { violations.append("false alarm: \(report.faults)") }
        if end != .mayBeClosed, report.wasClosed != (end == .closed) { violations.append("ended by \(end)") }
        for (index, shard) in shards.enumerated() where !report.damagedShards.contains(index) {
            let oldest = report.wasClosed ? shard.moments.count - 1 : shard.durable
            if shard.moments[oldest...].contains(found[index]) { continue }
            let what = shard.moments.contains(found[index]) ? "has lost durable writes" : "never was like this"
            violations.append("shard \(index) at \(found[index].position) \(what)")
        }
    }
}
