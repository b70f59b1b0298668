internal import KVHistory
internal import KVMetadata
internal import KVShardMap
internal import SimulatedDisk

/// Faults of the hardware: power, disks and wall clocks.
struct MachineFaults {
    let schedule: FaultSchedule

    private var cluster: SimulatedCluster { schedule.cluster }
    private var scenario: Scenario { schedule.scenario }
    private var ledger: FaultLedger { schedule.ledger }

    func heal() {
        for name in cluster.unmounted.keys.sorted() {
            cluster.crash(name)
            cluster.mount(name)
        }
        cluster.mendDisks()
        for name in scenario.nodes { cluster.setFlushes(of: name, isHung: false, milliseconds: 0) }
    }

    // MARK: Power

    /// In half of the cuts the disks stop a moment before the processes, which then have entries only in memory.
    func cutPower() {
        let names = schedule.targets()
        guard schedule.random.chance(0.5) else { return reboot(names) }
        for name in names { cluster.setFlushes(of: name, isHung: true) }
        schedule.hold(names.map { .node($0) }, for: schedule.random.number(1...schedule.lease)) {
            reboot(names)
            for name in names { cluster.setFlushes(of: name, isHung: false) }
        }
    }

    /// All machines lose their power, after only one disk has flushed the writes that `write` begins.
    func cutPower(whileOneDiskTakes write: () -> Void) {
        ledger.count(.powerCut)
        ledger.begin([.cluster])
        let ahead = schedule.target()
        for name in scenario.nodes where name != ahead { cluster.setFlushes(of: name, isHung: true) }
        write()
        cluster.run(milliseconds: scenario.leaseMilliseconds / 2)
        switchOff(scenario.nodes)
    }

    /// The machine that is lost is the one whose disk has already lost data, if there is one.
    func loseHost() {
        ledger.begin([.cluster])
        switchOff(scenario.nodes)
        cluster.lostHost = ledger.harmedDisks.min() ?? scenario.nodes.randomElement(using: &schedule.random)
        if let name = cluster.lostHost { destroyDisk(of: name) }
    }

    private func switchOff(_ names: [String]) {
        for name in names {
            let isQuick = !cluster.hungDisks.contains(name) && cluster.flushDelays[name] == nil
            cluster.cutPower([name], duringFlush: isQuick && schedule.random.chance(0.5))
        }
    }

    private func reboot(_ names: [String]) {
        switchOff(names)
        for name in names { schedule.restartLater(name) }
    }

    /// Reboots these machines, and often others with them.
    private func reboot(including names: [String]) { reboot(Set(names).union(schedule.targets()).sorted()) }

    /// The nodes return with their disks, at other addresses. A map file would need new names for those.
    func move(_ names: [String]) {
        guard cluster.policy?.isPlanned == true, cluster.twins.isEmpty else { return }
        reboot(names)
        for name in names { cluster.moves?[name, default: 0] += 1 }
        cluster.log("\(names) get new addresses")
    }

    // MARK: Disks that keep their data

    func failWrites() { set(\.failures, to: failureShare(), on: schedule.target()) }

    func fillDisk() {
        let name = schedule.target()
        set(\.capacity, to: cluster.disk(name).usedBytes, on: name)
    }

    /// A node reads its disk mostly while it starts.
    func failReads() {
        let names = schedule.targets()
        for name in names { set(\.readFailures, to: failureShare(), on: name) }
        if schedule.random.chance(0.7) { reboot(names) }
    }

    private func failureShare() -> Double { [0.02, 0.1, 0.3, 1].randomElement(using: &schedule.random)! }

    private func set<Value>(_ fault: WritableKeyPath<SimulatedDisk.Faults, Value>, to value: Value, on name: String) {
        let disk = cluster.disk(name)
        cluster.log("it hits the disk of \(name), with \(value)")
        disk.setFaults { $0[keyPath: fault] = value }
        schedule.hold([.node(name)]) {
            cluster.log("a fault of the disk of \(name) ends")
            disk.setFaults { $0[keyPath: fault] = SimulatedDisk.Faults()[keyPath: fault] }
        }
    }

    func slowFlushes() {
        let longest = schedule.lease * [2, 10, 20, 20, 40, 100].randomElement(using: &schedule.random)! / 10
        for name in schedule.targets() {
            cluster.setFlushes(of: name, milliseconds: UInt64(schedule.random.number(longest / 2...longest)))
            schedule.hold([.node(name)], for: 3 * longest + schedule.duration()) {
                cluster.setFlushes(of: name, milliseconds: 0)
            }
        }
    }

    func stallFlushes() {
        for name in schedule.random.chance(0.5) ? [schedule.target()] : schedule.targets() {
            cluster.setFlushes(of: name, isHung: true)
            schedule.hold([.node(name)]) { cluster.setFlushes(of: name, isHung: false) }
        }
    }

    func narrowDisks() {
        let scale = scenario.load.contents.valueBytesMax > 0 ? 100 : 1
        for name in schedule.targets() {
            ledger.begin([.node(name)])
            cluster.slowDisks[name] = SimulatedCluster.SlowDisk(
                bytesPerSecond: scale * schedule.random.number(5...200) * 1000,
                bufferBytes: scale * schedule.random.number(8...64) << 10
            )
            cluster.log("\(name) has \(cluster.slowDisks[name]!)")
        }
    }

    // MARK: Disks that lose data

    func flipBits() {
        let names = schedule.targets(spreadingAt: .everything)
        for name in names {
            guard let place = cluster.disk(name).flipRandomBit() else { continue }
            cluster.log("a bit flips on \(name), in \(place)")
            ledger.noteHarm(toDiskOf: name)
            // The node may find the damage at any later time.
            ledger.begin([.node(name)])
        }
        if schedule.random.chance(0.5) { reboot(including: names) }
    }

    func replaceDisk() {
        let name = schedule.target(spreadingAt: .everything)
        reboot(including: [name])
        destroyDisk(of: name)
    }

    func rollBackDisk() {
        let name = schedule.target(spreadingAt: .everything)
        let rollBack = takeSnapshot(of: name)
        schedule.later(1...4 * schedule.lease) {
            reboot(including: [name])
            rollBack()
        }
    }

    /// - Returns: the function that restores the snapshot, if the machine still has that disk. It must be off then.
    func takeSnapshot(of name: String) -> () -> Void {
        cluster.log("a snapshot of the disk of \(name) is taken")
        let disk = cluster.disk(name)
        let restore = cluster.snapshotDisk(of: name)
        return {
            guard cluster.disks[name] === disk else { return }
            cluster.log("the disk of \(name) is replaced by its snapshot")
            ledger.noteRollback(of: disk, on: name)
            restore()
        }
    }

    private func destroyDisk(of name: String) {
        cluster.log("the disk of \(name) is lost")
        ledger.noteHarm(toDiskOf: name)
        cluster.replaceDisk(name)
    }

    /// What a node writes into the empty directory is lost when the volume is mounted over it.
    func startWithoutVolumes() {
        let names = schedule.targets(spreadingAt: .everything)
        switchOff(names)
        for name in names {
            ledger.noteHarm(toDiskOf: name)
            cluster.unmount(name)
            cluster.start(name)
            schedule.hold([.node(name)]) {
                cluster.crash(name)
                cluster.mount(name)
                cluster.start(name)
            }
        }
    }

    // MARK: Wall clocks

    func setClock() {
        guard schedule.random.chance(0.3) else { return missetClock(of: schedule.target(spreadingAt: .everything)) }
        cluster.setClock(of: scenario.clients.randomElement(using: &schedule.random)!, offset: wrongOffset())
    }

    func bootWithWrongClock() {
        let name = schedule.target(spreadingAt: .everything)
        reboot(including: [name])
        missetClock(of: name)
    }

    func skewClocks() {
        let nodes = schedule.targets(spreadingAt: .everything)
        ledger.begin(nodes.map { .node($0) })
        nodes.forEach(ledger.noteWrongClock)
        for name in nodes + scenario.clients {
            cluster.setClock(of: name, offset: Int64(schedule.random.number(-5000...5000)))
        }
    }

    /// Half of the wrong clocks are corrected later.
    private func missetClock(of name: String) {
        ledger.noteWrongClock(of: name)
        cluster.setClock(of: name, offset: wrongOffset())
        guard schedule.random.chance(0.5) else { return ledger.begin([.node(name)]) }
        schedule.hold([.node(name)]) { cluster.setClock(of: name, offset: 0) }
    }

    /// Seconds, hours or decades.
    private func wrongOffset() -> Int64 {
        let most = [100_000, 10_000_000, 1_000_000_000_000].randomElement(using: &schedule.random)!
        return Int64(schedule.random.number(-min(most, 900_000)...most))
    }
}
