import KVCore
import KVDiskLog
import SimulatedDisk
import Testing

/// A disk in trouble, one story each.
@Suite struct FailureTests {
    private let disk = SimulatedDisk(seed: 1)
    private let log: WriteAheadLog
    private let appender: LogAppender

    init() throws {
        log = try Loaded(disk).logReplay.start(now: 0)
        appender = log.makeAppender()
    }

    private func reload() throws -> Loaded {
        disk.restart()
        return try Loaded(disk)
    }

    @Test func recordsWaitForADiskThatComesBack() throws {
        disk.setFaults { $0.failures = 1 }
        appender.append(Row("k", "v", at: 1))
        #expect(!log.flush(now: 1) && !log.hasGap)
        #expect(log.state.reason?.contains("input/output error") == true)
        #expect(log.backlog(now: 500).milliseconds == 500)

        disk.setFaults { $0.failures = 0 }
        #expect(log.flush(now: 501) && log.state == .healthy)
        #expect(log.backlog(now: 501).bytes == 0 && log.backlog(now: 501).milliseconds == 0)
        let loaded = try reload()
        #expect(loaded.rows["k"] != nil && loaded.faults.isEmpty && !loaded.logReplay.report.wasClosed)
    }

    /// The event loop goes on, in bounded memory, while a flush hangs.
    @Test func aDiskThatDoesNotKeepUpLosesRecordsNotMemory() throws {
        for time in 1..<1000 { appender.append(Row("k\(time)", "v", at: UInt64(time))) }
        #expect(log.backlog(now: 0).bytes < 6 << 10)
        #expect(log.hasGap && log.state == .incomplete(reason: "records were dropped: the disk did not keep up"))
        #expect(log.flush(now: 1) && log.wantsCheckpoint(liveBytes: 100))
        appender.append(Row("last", "v", at: 1000))
        try log.close()

        let loaded = try reload()
        #expect(loaded.faults.isEmpty && !loaded.logReplay.report.wasClosed && (1..<999).contains(loaded.rows.count))
        #expect(Set(loaded.rows.keys) == Set(loaded.rows.keys.enumerated().map { "k\($0.offset + 1)" }), "a prefix")
    }

    @Test func afterAGapNothingCountsBeforeTheCheckpoint() throws {
        for time in 1..<1000 { appender.append(Row("k", "v", at: UInt64(time))) }
        let checkpoint = try log.beginCheckpoint(bytes: 100)
        appender.append(Row("new", "v", at: 1000))
        #expect(try log.flush(now: 1) && log.hasGap && Loaded(disk).rows["new"] == nil)
        try checkpoint.finish()
        #expect(try !log.hasGap && reload().rows["new"] != nil)
    }

    @Test func aCheckpointThatMeetsALossFails() throws {
        let checkpoint = try log.beginCheckpoint(bytes: 100)
        for time in 1..<1000 { appender.append(Row("k", "v", at: UInt64(time))) }
        #expect(throws: DiskError.self) { try checkpoint.finish() }
    }

    @Test func aCheckpointHealsWhatWasLost() throws {
        for time in 1..<1000 { appender.append(Row("k", "v", at: UInt64(time))) }
        log.flush(now: 1)
        try log.checkpoint([Row("k", "v", at: 999)])
        #expect(log.state == .healthy)
        #expect(try reload().faults.isEmpty)
    }

    @Test func theLogReusesItsFilesAndNothingOldComesBack() throws {
        var time: UInt64 = 0
        let write = { (key: String, count: Int) in
            for _ in 0..<count {
                time += 1
                appender.append(Row(key, String(repeating: key, count: 30), at: time))
                log.flush(now: 0)
            }
        }
        write("old", 300)
        try log.checkpoint([Row("kept", "v", at: 1)])
        while log.tidy() {}
        let sparesBefore = try disk.names().filter { $0.hasPrefix("spare") }
        write("new", 40)
        let sparesAfter = try disk.names().filter { $0.hasPrefix("spare") }
        #expect(sparesBefore.count == 4 && Set(sparesAfter).isStrictSubset(of: sparesBefore))
        let loaded = try reload()
        #expect(Set(loaded.rows.keys) == ["kept", "new"] && loaded.faults.isEmpty)
    }

    @Test func aFullDiskKeepsAPrefixUntilItHasRoomForACheckpoint() throws {
        fillDisk()
        #expect(log.state.reason?.contains("no space left") == true)
        disk.setFaults { $0.capacity = .max }
        while log.tidy() {}
        appender.append(Row(deleted: "k", at: 5000))
        #expect(log.flush(now: 0) && log.hasGap && log.wantsCheckpoint(liveBytes: 1 << 20))
        let loaded = try reload()
        #expect(loaded.faults.isEmpty && loaded.rows["k"]?.kind == .live)
    }

    /// A node must not take its label for written, or its next start would see an older disk than the registry knows.
    @Test func aNoteThatAFullDiskCannotTakeStaysUnwritten() throws {
        log.setNote("label", to: [1])
        #expect(log.flush(now: 0) && !log.isUnwritten(note: "label"))
        fillDisk()
        let label = [UInt8](repeating: 2, count: 2000)
        log.setNote("label", to: label)
        #expect(log.flush(now: 0) && log.isUnwritten(note: "label"))
        #expect(try reload().logReplay.notes["label"] == [1])
    }

    @Test func notesOutliveTheirSegments() throws {
        log.setNote("incarnation", to: [1])
        log.setNote("floor", to: [7])
        #expect(log.flush(now: 0))
        log.setNote("incarnation", to: [2])
        for time in 1..<300 {
            appender.append(Row("k", "v", at: UInt64(time)))
            log.flush(now: 0)
        }
        try log.checkpoint([])
        while log.tidy() {}
        let loaded = try reload()
        #expect(loaded.logReplay.notes == ["incarnation": [2], "floor": [7]] && loaded.rows.isEmpty)
        #expect(try loaded.logReplay.start(now: 0).note("incarnation") == [2])
    }

    /// A newer record that is expired hides an older one without a deadline, so a loader sees both.
    @Test func expiredRecordsComeBackToo() throws {
        appender.append(Row("k", "old", at: 1))
        appender.append(Row("k", "new", at: 2, deadline: 1))
        #expect(log.flush(now: 0))
        #expect(try reload().rows["k"]?.value == "new")
    }

    /// The system still shows what it failed to flush, and never writes it by itself.
    @Test func whatTheNextProcessReadsAfterAFailedFlushOutlivesAPowerCut() throws {
        for seed in 0..<200 as Range<UInt64> {
            let disk = SimulatedDisk(seed: seed)
            let log = try Loaded(disk).logReplay.start(now: 0)
            log.makeAppender().append(Row("k", "v", at: 1))
            disk.setFaults { $0.failures = 0.5 }
            _ = log.flush(now: 1)
            disk.setFaults { $0.failures = 0 }
            let before = try Loaded(disk)
            _ = try before.logReplay.start(now: 2)
            disk.restart()
            let after = try Loaded(disk)
            try #require(after.faults.isEmpty && after.rows.keys == before.rows.keys, "seed \(seed)")
        }
    }

    /// A failed flush can lose the size of a new file, which a failed removal then leaves to the next process.
    @Test(arguments: 0..<5) func aFailedStartLeavesNoFileThatAPowerCutShortens(goodFlushes: Int) throws {
        for seed in 0..<10 as Range<UInt64> {
            let disk = SimulatedDisk(seed: seed)
            Self.fail(disk, afterFlushes: goodFlushes)
            #expect(throws: DiskError.self) { try Loaded(disk).logReplay.start(now: 0) }
            disk.setFaults { $0.failures = 0 }
            for time in 1...4 as ClosedRange<UInt64> {
                let log = try Loaded(disk).logReplay.start(now: 0)
                log.makeAppender().append(Row("k", "\(time)", at: time))
                try #require(log.flush(now: 1))
                let loaded = try Loaded(disk.flushedCopy())
                try #require(loaded.faults.isEmpty && loaded.rows["k"]?.value == "\(time)", "seed \(seed)")
            }
        }
    }

    /// Lets so many flushes succeed. From the next one on, every change of the disk fails.
    private static func fail(_ disk: SimulatedDisk, afterFlushes count: Int) {
        disk.beforeNextFlush {
            if count == 0 { disk.setFaults { $0.failures = 1 } } else { fail(disk, afterFlushes: count - 1) }
        }
    }

    /// Overwrites one key until the log has taken all room.
    private func fillDisk() {
        let used = disk.usedBytes
        disk.setFaults { $0.capacity = used + (100 << 10) }
        for time in 1..<5000 where !log.hasGap {
            appender.append(Row("k", "v", at: UInt64(time)))
            log.flush(now: 0)
        }
        #expect(log.hasGap)
    }

    @Test func aCheckpointFreesADiskThatTheLogHasFilled() throws {
        fillDisk()
        #expect(log.wantsCheckpoint(liveBytes: 100) && !log.wantsCheckpoint(liveBytes: 50 << 10))
        try log.checkpoint([Row("k", "last", at: 5000)])
        while log.tidy() {}
        #expect(log.state == .healthy)
        #expect(try reload().rows["k"]?.value == "last")
    }

    /// Another program takes all the room that a process gives back.
    @Test(arguments: [false, true], [false, true])
    func aLogStartsOnAFullDiskAnyNumberOfTimes(closes: Bool, duringCheckpoint: Bool) throws {
        fillDisk()
        if duringCheckpoint { try log.beginCheckpoint(bytes: 100).write() }
        for number in 0..<30 as Range<UInt8> {
            let used = disk.usedBytes
            // This disk counts bytes. On a real one the manifests can grow within their last blocks.
            disk.setFaults { $0.capacity = used + 1000 }
            let loaded = try Loaded(disk)
            #expect(loaded.faults.isEmpty)
            #expect(loaded.rows["k"]?.value == "v")
            if number > 0 { #expect(loaded.logReplay.notes["label"] == [number - 1]) }
            let log = try loaded.logReplay.start(now: 0)
            log.setNote("label", to: [number])
            log.makeAppender().append(Row("other", "v", at: 9000))
            #expect(log.flush(now: 0))
            if closes { try log.close() }
        }
    }

    @Test func aCheckpointThatDoesNotFitTakesNothingFromTheLog() throws {
        let used = disk.usedBytes
        disk.setFaults { $0.capacity = used + (50 << 10) }
        #expect(#expect(throws: DiskError.self) { try log.beginCheckpoint(bytes: 100 << 10) }?.isFull == true)
        while log.tidy() {}
        for time in 1...200 {
            appender.append(Row("k", "v", at: UInt64(time)))
            #expect(log.flush(now: 0) && log.state == .healthy)
        }
    }

    @Test func aRemovedFileIsNoticedAndWrittenAgain() throws {
        for time in 1...200 {
            appender.append(Row("k\(time)", "v", at: UInt64(time)))
            log.flush(now: 0)
        }
        let oldest = try #require(disk.names().filter { $0.hasPrefix("log-") }.min())
        try disk.remove(oldest)
        while log.tidy() {}
        #expect(log.state == .incomplete(reason: "its file \(oldest) was removed") && log.wantsCheckpoint(liveBytes: 1))
        try log.checkpoint([Row("k1", "v", at: 1)])
        #expect(try log.state == .healthy && reload().faults.isEmpty)
    }

    @Test func aLogWithoutAReserveNeedsOneFile() throws {
        let disk = SimulatedDisk(seed: 1)
        var configuration = WriteAheadLog.Configuration.small
        configuration.reservedSegments = 0
        let log = try Loaded(disk, configuration).logReplay.start(now: 0)
        #expect(try log.state == .healthy && !disk.names().contains { $0.hasPrefix("spare") })
    }

    @Test func aCheckpointKeepsItsRoomOnAFullDisk() throws {
        let checkpoint = try log.beginCheckpoint(bytes: 100 << 10)
        let used = disk.usedBytes
        disk.setFaults { $0.capacity = used }
        appender.append(Row("k", "v", at: 1))
        let sweep = checkpoint.makeAppender()
        for key in 0..<300 { sweep.append(Row("\(key)", String(repeating: "v", count: 100), at: 1)) }
        try checkpoint.finish()
        #expect(try reload().rows.count == 301)
    }

    @Test func aFileThatCannotBeOpenedStopsTheStart() throws {
        appender.append(Row("k", "v", at: 1))
        try log.close()
        let file = try disk.names().first { $0.hasPrefix("log") }
        disk.setFaults { $0.forbidden = file }
        #expect(throws: DiskError.self) { try Loaded(disk).logReplay.start(now: 0) }
        disk.setFaults { $0.forbidden = nil }
        #expect(try reload().rows["k"] != nil)
    }

    @Test func theNameOfAMissingFileIsNotUsedAgain() throws {
        try log.close()
        let missing = try disk.names().filter { !$0.hasPrefix("manifest") }
        for name in missing { try disk.remove(name) }
        _ = try Loaded(disk).logReplay.start(now: 0)
        #expect(try !disk.names().contains { $0.hasPrefix("log") && missing.contains($0) })
    }
}
