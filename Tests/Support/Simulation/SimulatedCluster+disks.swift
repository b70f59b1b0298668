internal import KVDiskLog
internal import KVHistory
internal import KVNode
internal import KVShardMap
internal import SimulatedDisk

/// Machines with disks: processes that read theirs, and power cuts.
extension SimulatedCluster {
    /// A disk that needs time for what it writes, so that the log falls behind and may drop records.
    struct SlowDisk {
        var bytesPerSecond: Int
        /// What may wait for it in memory.
        var bufferBytes: Int
    }

    func disk(_ name: String) -> SimulatedDisk {
        if let disk = disks[name] { return disk }
        let disk = SimulatedDisk(seed: noise["new disk", name].next())
        disks[name] = disk
        return disk
    }

    /// What a server's own threads do for the disk.
    func writeToDisk(_ name: String, _ process: SimulatedProcess) {
        guard flushesUnasked, !hungDisks.contains(name), let log = process.log, now >= process.diskBusyUntil else {
            return
        }
        let written = disk(name).writtenBytes
        defer { occupyDisk(of: process, since: written) }
        if now >= process.nextFlush || !hasSlowUpkeep {
            process.nextFlush = now + flushMilliseconds
            flush(process)
        }
        if process.slowFlush != nil { return }
        guard hasSlowUpkeep else {
            while log.tidy() {}
            while process.node.advanceCheckpoint() {}
            return
        }
        // One step at a time, with requests between them.
        let goesOn = process.node.advanceCheckpoint(
            isWanted: noise["upkeep", name].chance(unaskedCheckpoints?.contains(name) == false ? 0 : 0.02)
        )
        if process.isCheckpointing, !goesOn { checkers?.noteCheckpoint(on: disk(name), of: name) }
        process.isCheckpointing = goesOn
        if noise["upkeep", name].chance(0.2) { _ = log.tidy() }
    }

    /// A slow disk takes nothing more until it has had the time for what it was given.
    private func occupyDisk(of process: SimulatedProcess, since written: Int) {
        let bytes = max(0, disk(process.name).writtenBytes - written)
        let transfer = slowDisks[process.name].map { bytes * 1000 / $0.bytesPerSecond } ?? 0
        process.diskBusyUntil = now + UInt64(transfer)
    }

    /// Changes whether a disk ends its flushes, or how long each takes.
    func setFlushes(of name: String, isHung: Bool? = nil, milliseconds: UInt64? = nil) {
        let old = (hungDisks, flushDelays)
        if let isHung { hungDisks = isHung ? hungDisks.union([name]) : hungDisks.subtracting([name]) }
        if let milliseconds { flushDelays[name] = milliseconds == 0 ? nil : milliseconds }
        if old == (hungDisks, flushDelays) { return }
        log("the flushes of \(name) \(hungDisks.contains(name) ? "hang" : "take \(flushDelays[name] ?? 0) ms more")")
        guard let process = processes[name] else { return }
        if milliseconds == 0 { process.whenAwake { self.finishSlowFlush(of: process) } }
        flushSoon(name, process.number)
    }

    private func flush(_ process: SimulatedProcess) {
        guard process.slowFlush == nil else { return }
        guard let delay = flushDelays[process.name] else { return flushLog(of: process.number) }
        process.slowFlush = SlowFlush(on: disk(process.name)) { [number = process.number] in self.flushLog(of: number) }
        guard let slow = process.slowFlush else { return }
        after(delay) { process.whenAwake { if process.slowFlush === slow { self.finishSlowFlush(of: process) } } }
    }

    /// Flushes a process's log, and tells the checkers which positions have reached its disk.
    private func flushLog(of number: UInt64) {
        guard let process = living(number), let log = process.log, let disk = volumes[number] else { return }
        let shards = checkers?.shards ?? []
        let positions = shards.indices.map { process.node.loggedPosition(of: $0 + 1) }
        guard process.node.flushLog() || log.bufferedBytes == 0, !log.hasGap else { return }
        for case (let checker, let position?) in zip(shards, positions) {
            checker.holderChecker.noteFlush(of: position, on: disk)
        }
    }

    /// The node may have asked for the next flush meanwhile.
    func finishSlowFlush(of process: SimulatedProcess) {
        guard process.slowFlush != nil else { return }
        process.finishFlush()
        flushSoon(process.name, process.number)
    }

    /// A write waits for the disk, which takes its time.
    func flushSoon(_ name: String, _ number: UInt64) {
        guard let process = processes[name], process.number == number, !process.isFlushPlanned else { return }
        process.isFlushPlanned = true
        let milliseconds = UInt64.random(in: 1...12, using: &noise["flush", name])
        after(max(now, process.diskBusyUntil) - now + milliseconds) { [self] in
            guard processes[name] === process else { return }
            process.whenAwake { [self] in
                process.isFlushPlanned = false
                if hungDisks.contains(name) { return }
                let written = disk(name).writtenBytes
                flush(process)
                occupyDisk(of: process, since: written)
                onMoment?(.flush, name)
            }
        }
    }

    /// The process closes its log, and exits.
    package func exit(_ name: String) {
        if let process = processes[name], let records = process.log, !process.isHung, !hungDisks.contains(name) {
            process.finishFlush()
            process.node.noteCleanStop()
            if (try? records.close()) != nil, records.state.reason == nil {
                log("\(name) has closed its log")
                closedLogs.insert(process.number)
            }
        }
        crash(name)
    }

    /// The machines lose their power, in the middle of whatever their disks do.
    package func cutPower(_ names: [String], duringFlush: Bool = true) {
        log("the power is cut for \(names.joined(separator: ", "))")
        for name in names {
            let disk = disk(name)
            if duringFlush, let process = processes[name], !process.isHung, process.slowFlush == nil {
                disk.cutPower(after: Int.random(in: 0...8, using: &noise["power", name]))
                flushLog(of: process.number)
                _ = process.node.advanceCheckpoint()
            }
            disk.cutPower(after: 0)
            // The call at which it happens.
            _ = try? disk.names()
            crash(name, isDark: true)
        }
    }

    /// Some of the disk's calls fail, or it is full.
    package func setDiskFaults(_ name: String, failures: Double, isFull: Bool) {
        let disk = disk(name)
        let room = disk.usedBytes
        disk.setFaults { faults in
            faults.failures = failures
            faults.capacity = isFull ? room : .max
        }
    }

    /// Leaves the disk so much free space, which its node can measure.
    package func limitDisk(_ name: String, freeBytes: Int) {
        let capacity = disk(name).usedBytes + freeBytes
        disk(name).setFaults { faults in
            faults.capacity = capacity
            faults.showsCapacity = true
        }
    }

    /// The machine gets another disk, with nothing on it.
    package func replaceDisk(_ name: String) { disks[name] = nil }

    /// Takes a snapshot of what the machine's disk has flushed.
    /// - Returns: a function that restores the snapshot. The machine's process must have ended by then.
    package func snapshotDisk(of name: String) -> () -> Void {
        let snapshot = disk(name).flushedCopy()
        let positions = (checkers?.shards ?? []).map { ($0, $0.holderChecker.position(of: disk(name))) }
        return { [self] in
            disks[name] = snapshot
            for (checker, position) in positions { checker.holderChecker.noteRestore(of: snapshot, takenAt: position) }
        }
    }

    /// Flips a bit of a value that is on the machine's disk.
    package func damage(_ value: String, on name: String) throws {
        let disk = disk(name)
        for file in try disk.names() {
            guard let place = disk.contents(of: file)?.firstRange(of: Array(value.utf8)) else { continue }
            disk.flipBit(8 * place.lowerBound, of: file)
        }
    }

    package func mendDisks() {
        for disk in disks.values { disk.setFaults { $0 = SimulatedDisk.Faults() } }
        slowDisks = [:]
        for process in processes.values { process.diskBusyUntil = 0 }
    }
}
