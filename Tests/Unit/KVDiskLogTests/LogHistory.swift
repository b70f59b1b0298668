import KVCore
import KVHistory
import KVDiskLog
import KVSharding
import SimulatedDisk

/// A node's table and its log through several lives on a disk at its worst, and what the log has promised meanwhile.
struct LogHistory {
    /// What a program that uses the log must not do (docs/log.md).
    enum Mistake: CaseIterable {
        case appendsBeforeItStores
        case forgetsDuringCheckpoints
        case setsNoNotes
        case forgetsWhileLoading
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

    private enum End { case cut, mayBeClosed, closed }

    private struct Waiting {
        var row: Row
        var appender: LogAppender
        var ordinal: UInt64
    }

    private struct Sweep {
        var checkpoint: Checkpoint
        var appender: LogAppender
        var startedAt: UInt64
        var rest: [String]
    }

    private let scenario: Scenario
    private var random: SeededRandom
    let disk: SimulatedDisk
    private var now: UInt64 = 1_000_000
    private var counter: UInt64 = 0

    private var log: RecordLog!
    private var appenders: [LogAppender] = []
    private var sweep: Sweep?
    private var table: [String: Row] = [:]
    /// What the table has dropped because nobody needs it.
    private var forgotten: [String: [Version]] = [:]

    /// All that was ever appended.
    private var written: [Version: Row] = [:]
    private var waiting: [Waiting] = []
    /// Stored by event loops that were interrupted before they could append them.
    private var interrupted: [Row] = []
    /// What the log said to be durable.
    private var durable: [String: Row] = [:]
    private var unflushed: [Row] = []
    /// What was appended before a flush that succeeded: it is there, or the log says that something is missing.
    private var flushed: [String: Row] = [:]
    private var tombstonesOnFullDisk: Int?
    private var wasDamaged = false
    private(set) var violations: [String] = []

    static let identity = LogIdentity(cluster: "c1", node: "n1")
    /// How long the table keeps tombstones, in milliseconds.
    private static let retention: UInt64 = 10

    init(_ scenario: Scenario) {
        self.scenario = scenario
        random = SeededRandom(seed: scenario.seed)
        disk = SimulatedDisk(seed: scenario.seed)
    }

    private var configuration: RecordLog.Configuration {
        var configuration = RecordLog.Configuration()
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
        case 0..<40: set()
        case 40..<55: delete()
        case 55..<75: flush()
        case 75..<79: passTime()
        case 79..<83: forget()
        case 83..<88: _ = log.tidy()
        case 88..<98: sweepOn()
        default: if scenario.hasFailures { changeDisk() }
        }
    }

    private mutating func passTime() {
        for row in interrupted {
            if scenario.mistake == .appendsBeforeItStores { table.merge(row) } else { append(row) }
        }
        interrupted = []
        now += UInt64(random.number(1...30))
    }

    private mutating func set() {
        let deadline = random.chance(0.4) ? now + UInt64(random.number(1...60)) : 0
        let value = String(repeating: "v", count: random.chance(0.1) ? random.number(0...3000) : 24)
        write(Row("k\(random.number(1...12))", value, at: nextVersion(), deadline: deadline))
    }

    private mutating func delete() {
        write(Row(deleted: "k\(random.number(1...12))", at: nextVersion()))
        if tombstonesOnFullDisk != nil { tombstonesOnFullDisk! += 1 }
    }

    private mutating func nextVersion() -> UInt64 {
        counter += 1
        return now << 16 | counter & 0xffff
    }

    private mutating func write(_ row: Row) {
        written[row.version] = row
        let isInterrupted = random.chance(0.25)
        if scenario.mistake == .appendsBeforeItStores {
            append(row)
            if isInterrupted { interrupted.append(row) } else { table.merge(row) }
        } else {
            table.merge(row)
            if isInterrupted { interrupted.append(row) } else { append(row) }
        }
    }

    private mutating func append(_ row: Row) {
        let appender = appenders.randomElement(using: &random)!
        waiting.append(Waiting(row: row, appender: appender, ordinal: appender.append(row)))
        unflushed.append(row)
    }

    private mutating func flush() {
        // The first one may fail because of a record that is too large for a full disk.
        if log.flush(now: now) || log.flush(now: now) {
            for row in unflushed { flushed.merge(row) }
            unflushed = []
        } else if let count = tombstonesOnFullDisk, count < 10, disk.isPowered {
            violations.append("a full disk takes no tombstones: \(log.state)")
        }
        settle()
    }

    private mutating func settle() {
        for one in waiting where one.appender.durability(of: one.ordinal) == .durable { durable.merge(one.row) }
        waiting.removeAll { $0.appender.durability(of: $0.ordinal) != .pending }
    }

    /// The table's own sweep: old tombstones go, and a note says up to which version.
    private mutating func forget() {
        let checkpoint = scenario.mistake == .forgetsDuringCheckpoints ? nil : sweep?.startedAt
        let old = table.values.filter {
            $0.kind == .deleted && $0.milliseconds < now - Self.retention && $0.milliseconds < checkpoint ?? .max
        }
        guard let last = old.map(\.version.rawValue).max() else { return }
        let horizon = [(log.note("horizon") ?? []).word, last].max()!
        if scenario.mistake != .setsNoNotes { log.setNote("horizon", to: [horizon].littleEndianBytes) }
        for row in old {
            table[row.key] = nil
            forgotten[row.key, default: []].append(row.version)
        }
    }

    private mutating func sweepOn() {
        guard var sweep else {
            guard let checkpoint = try? log.beginCheckpoint(bytes: table.count * 100) else { return }
            let appender = checkpoint.makeAppender()
            sweep = Sweep(checkpoint: checkpoint, appender: appender, startedAt: now, rest: table.keys.sorted())
            return
        }
        for key in sweep.rest.prefix(2) { if let row = table[key] { sweep.appender.append(row) } }
        sweep.rest.removeFirst(min(2, sweep.rest.count))
        do {
            try sweep.checkpoint.write()
            self.sweep = sweep
            if sweep.rest.isEmpty {
                try sweep.checkpoint.finish()
                self.sweep = nil
            }
        } catch {
            sweep.checkpoint.cancel()
            self.sweep = nil
        }
        settle()
    }

    private mutating func changeDisk() {
        let isFull = random.chance(0.4)
        if isFull {
            // What failed before may have used the reserve up.
            disk.setFaults { $0 = .init() }
            while log.tidy() {}
        }
        let failures = isFull ? 0 : [0, 0, 0.02, 0.2, 1].randomElement(using: &random)!
        let used = disk.usedBytes
        disk.setFaults {
            $0.failures = failures
            $0.capacity = isFull ? used : .max
        }
        tombstonesOnFullDisk = isFull && log.state == .healthy ? 0 : nil
    }

    // MARK: Between two lives

    private mutating func endLife() {
        sweep = nil
        var end = End.cut
        if disk.isPowered, random.chance(0.5) {
            end = .mayBeClosed
            passTime()
            if (try? log.close()) != nil {
                end = .closed
                settle()
                for row in unflushed { flushed.merge(row) }
            }
        }
        tombstonesOnFullDisk = nil
        disk.cutPower(after: 0)
        disk.restart()
        disk.setFaults { $0 = .init() }
        let damaged = scenario.hasDamage && random.chance(0.5) ? damage() : nil
        recover(after: end, damaged: damaged)
    }

    /// Flips a bit. Not in a file that was still being written: what was flushed last looks torn there, because no
    /// later flush tells of it.
    private mutating func damage() -> String? {
        let manifest = String(decoding: disk.contents(of: "manifest") ?? [], as: UTF8.self)
        let files: [[Substring]] = manifest.split(separator: "\n").map { $0.split(separator: " ") }
        let sealed: [String] = files.compactMap { $0.count == 8 && $0[7] != "-" ? "\($0[0])-\($0[1])" : nil }
        let name =
            random.chance(0.5)
            ? ["manifest", "manifest.copy"].randomElement(using: &random)!
            : sealed.randomElement(using: &random) ?? "manifest"
        guard let bytes = disk.contents(of: name), !bytes.isEmpty else { return nil }
        disk.flipBit(random.number(0...(bytes.count * 8 - 1)), of: name)
        return name
    }

    /// Reads the directory until the power holds, and compares.
    private mutating func recover(after end: End, damaged: String? = nil) {
        var found: [String: Row] = [:]
        while true {
            do {
                found = [:]
                let recovery = try Recovery(disk: disk, identity: Self.identity, configuration: configuration)
                while recovery.loadNext({ record in
                    let row = Row(record)
                    if written[row.version] != row { violations.append("never written: \(row)") }
                    let isDropped = scenario.mistake == .forgetsWhileLoading && !row.isVisible(at: now)
                    if !isDropped { found.merge(row) }
                }) {}
                if disk.isPowered {
                    check(found, recovery, after: end, damaged: damaged)
                    log = try recovery.start(now: now)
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
        appenders = (0..<3).map { _ in log.makeAppender() }
        table = found
        forgotten = [:]
        durable = found
        flushed = found
        unflushed = []
        waiting = []
        interrupted = []
    }

    private mutating func check(_ found: [String: Row], _ recovery: Recovery, after end: End, damaged: String?) {
        let report = recovery.report
        // One copy of the manifest is enough.
        let hasFiles = damaged?.hasPrefix("manifest") ?? true
        wasDamaged = wasDamaged || !hasFiles
        if !wasDamaged {
            let allowed: Set<LogFault> = scenario.hasFailures ? [.incomplete] : []
            let alarms = report.faults.filter { !allowed.contains($0) }
            if !alarms.isEmpty { violations.append("false alarm: \(alarms)") }
            if end != .mayBeClosed, report.wasClosed != (end == .closed) { violations.append("ended by \(end)") }
        }
        let horizon = (recovery.notes["horizon"] ?? []).word
        if hasFiles { compare(found, durable, "durable", horizon) }
        if report.faults.isEmpty { compare(found, flushed, "flushed", horizon) }
        if report.hasEverything, end == .closed { compare(found, table, "closed", horizon) }
    }

    private mutating func compare(_ found: [String: Row], _ promised: [String: Row], _ what: String, _ horizon: UInt64)
    {
        for promise in promised.values {
            let row = found[promise.key]
            if let row, row.version >= promise.version { continue }
            // If the table has forgotten it, or something newer, then the note tells of that, and nothing older comes
            // back.
            let isForgotten = forgotten[promise.key, default: []].contains {
                $0 >= promise.version && $0.rawValue <= horizon
            }
            // A loader that keeps no tombstones is wrong only where an older value takes their place.
            let isExcused = scenario.mistake == .forgetsWhileLoading && !promise.isVisible(at: now)
            if !isForgotten && !isExcused || row?.isVisible(at: now) == true {
                violations.append("\(what) is lost: \(promise), found \(row.map { "\($0)" } ?? "nothing")")
            }
        }
    }
}

extension [UInt8] {
    /// 0 where there are none.
    fileprivate var word: UInt64 { withUnsafeBytes { [UInt64](littleEndian: $0) }.first ?? 0 }
}
