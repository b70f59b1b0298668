internal import KVHistory
internal import KVDiskLog
internal import KVNode
internal import KVSharding
internal import SimulatedDisk

/// Machines with disks: processes that read theirs, and power cuts.
extension SimulatedCluster {
    func disk(_ name: String) -> SimulatedDisk {
        if let disk = disks[name] { return disk }
        let disk = SimulatedDisk(seed: random.next())
        disks[name] = disk
        return disk
    }

    /// What a server's own threads do for the disk.
    func writeToDisk(_ name: String, _ process: SimulatedProcess) {
        guard flushesUnasked, !hungDisks.contains(name), let log = process.log else { return }
        flush(process)
        guard hasSlowUpkeep else {
            while log.tidy() {}
            while process.node.advanceCheckpoint() {}
            return
        }
        // One step at a time, with requests between them.
        _ = process.node.advanceCheckpoint(
            isWanted: random.chance(unaskedCheckpoints?.contains(name) == false ? 0 : 0.02)
        )
        if random.chance(0.2) { _ = log.tidy() }
    }

    func flush(_ process: SimulatedProcess) {
        if hungDisks.contains(process.name) { return }
        let begin = instant()
        if process.node.flushLog() { process.flushedAt = begin }
    }

    /// A write waits for the disk, which takes its time.
    func flushSoon(_ name: String, _ number: UInt64) {
        guard let process = processes[name], process.number == number, !process.isFlushPlanned else { return }
        process.isFlushPlanned = true
        after(UInt64.random(in: 1...12, using: &random)) { [self] in
            guard processes[name] === process else { return }
            process.whenAwake {
                process.isFlushPlanned = false
                self.flush(process)
            }
        }
    }

    /// The machines lose their power, in the middle of whatever their disks do.
    package func cutPower(_ names: [String]) {
        log("the power is cut for \(names.joined(separator: ", "))")
        for name in names {
            let disk = disk(name)
            if let process = processes[name], !process.isHung {
                disk.cutPower(after: Int.random(in: 0...8, using: &random))
                _ = process.node.flushLog()
                _ = process.node.advanceCheckpoint()
            }
            disk.cutPower(after: 0)
            // The call at which it happens.
            _ = try? disk.names()
            crash(name, isDark: true)
        }
    }

    /// What others have seen of a process's records since its disk last had everything may be gone with it.
    func noteLoss(of process: SimulatedProcess) {
        guard process.log != nil else { return }
        doubtfulReads.append(Span(process.flushedAt, instant()))
        lastFlushes[process.number] = process.flushedAt
    }

    /// A member may have answered reads for longer than the members whose disks a recovery merges. What it showed since
    /// their last flush may be gone too.
    func noteRecovery(from old: ShardView, to view: ShardView) {
        let merged = old.members.filter { member in view.recovering.contains { $0.node == member.node } }
        guard let flushedAt = merged.compactMap({ lastFlushes[$0.process] }).max(),
            let endedAt = old.members.compactMap({ ends[$0.process] }).max()
        else { return }
        doubtfulReads.append(Span(flushedAt, endedAt))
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

    /// The machine gets another disk, with nothing on it.
    package func replaceDisk(_ name: String) { disks[name] = nil }

    /// Flips a bit of a value that is on the machine's disk.
    package func damage(_ value: String, on name: String) throws {
        let disk = disk(name)
        for file in try disk.names() {
            guard let place = disk.contents(of: file)?.firstRange(of: Array(value.utf8)) else { continue }
            disk.flipBit(8 * place.lowerBound, of: file)
        }
    }

    package func mendDisks() { for name in disks.keys.sorted() { setDiskFaults(name, failures: 0, isFull: false) } }
}
