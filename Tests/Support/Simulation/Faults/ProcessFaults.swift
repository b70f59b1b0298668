internal import KVHistory
internal import KVNode
internal import KVShardMap

/// Processes that crash, stop, pause or run short of time and memory.
struct ProcessFaults {
    let schedule: FaultSchedule

    private var cluster: SimulatedCluster { schedule.cluster }
    private var scenario: Scenario { schedule.scenario }
    private var lease: Int { schedule.lease }

    // MARK: Exits

    func crash() {
        let name = schedule.target()
        cluster.crash(name, isDark: !scenario.isLocal && schedule.random.chance(0.4))
        schedule.restartLater(name)
    }

    func killAll() {
        for name in scenario.nodes { cluster.crash(name) }
        for name in scenario.nodes { schedule.restartLater(name) }
    }

    func die() {
        let name = schedule.target()
        cluster.crash(name, isDark: !scenario.isLocal)
        schedule.hold([.node(name)], for: schedule.random.number(7...26) * lease) { cluster.startIfDown(name) }
    }

    /// A tombstone stays for a minute and two rounds of housekeeping, so all machines skip time repeatedly.
    func stayAway(whileReplacing population: SimulatedPopulation?) {
        guard let population else { return die() }
        let name = schedule.target()
        cluster.exit(name)
        schedule.ledger.begin([.node(name)])
        population.turnOver {
            schedule.later(200) { skipMinutes(rounds: 3) }
        }
        func skipMinutes(rounds: Int) {
            sleep(61_000...120_000)
            schedule.later(300) {
                if rounds > 1 { return skipMinutes(rounds: rounds - 1) }
                schedule.hold([.node(name)], for: schedule.random.number(500...2500)) { cluster.startIfDown(name) }
                schedule.ledger.end([.node(name)], aftermath: 0)
            }
        }
    }

    func stop(_ name: String) { terminate(name) { schedule.restartLater(name) } }

    /// Each node starts again before the next one is stopped, or all start when the last one has exited.
    func stopInTurn() {
        let names = scenario.nodes.shuffled(using: &schedule.random)
        let isRolling = scenario.reach == .oneNode || schedule.random.chance(0.4)
        func next(_ index: Int) {
            guard index < names.count else { return isRolling ? () : names.forEach(schedule.restartLater) }
            takeTurn {
                terminate(names[index]) {
                    if isRolling { cluster.startIfDown(names[index]) }
                    schedule.later(0...(isRolling ? 500 : 100)) { next(index + 1) }
                }
            }
        }
        next(0)
    }

    /// Where the faults hit one node at a time, waits until all are healthy.
    private func takeTurn(_ body: @escaping () -> Void) {
        schedule.ledger.refresh()
        if scenario.reach > .oneNode || schedule.ledger.isCalm { return body() }
        schedule.later(20...50) { takeTurn(body) }
    }

    /// Sends SIGTERM. Once all is mended, the node starts again at once.
    private func terminate(_ name: String, then next: @escaping () -> Void) {
        guard let process = cluster.current(name), !process.isHung else { return next() }
        schedule.ledger.begin([.node(name)])
        cluster.terminate(process) {
            schedule.ledger.end([.node(name)], aftermath: scenario.leaseMilliseconds)
            if schedule.isStopped { cluster.startIfDown(name) } else { next() }
        }
    }

    // MARK: Pauses

    func hang() {
        let name = schedule.target()
        cluster.hang(name)
        schedule.hold([.node(name)]) { cluster.resume(name) }
    }

    func pauseInTurn(_ turn: Int = 0) {
        guard turn < scenario.nodes.count else { return }
        let name = scenario.nodes[turn]
        takeTurn {
            cluster.hang(name)
            schedule.ledger.begin([.node(name)])
            schedule.later(lease / 2...2 * lease) {
                cluster.resume(name)
                schedule.ledger.end([.node(name)], aftermath: scenario.leaseMilliseconds / 2)
                schedule.later(lease / 2...lease) { pauseInTurn(turn + 1) }
            }
        }
    }

    func throttle() {
        let name = schedule.target()
        var isOver = false
        func pause() {
            if isOver { return }
            cluster.hang(name)
            schedule.later(lease / 10...lease) {
                cluster.resume(name)
                schedule.later(1...lease / 8, pause)
            }
        }
        schedule.hold([.node(name)]) { isOver = true }
        pause()
    }

    func suspend() { sleep(1000...900_000) }

    func skipDays() { sleep(86_400_000...5 * 86_400_000) }

    private func sleep(_ milliseconds: ClosedRange<Int>) {
        cluster.sleep(UInt64(schedule.random.number(milliseconds)))
        schedule.hold([.cluster], for: 0) {}
    }

    /// The nodes stay healthy, so the ledger gets no entry.
    func stallBriefly() {
        let longest = lease / 4 - 1
        let shortest = schedule.random.chance(0.3) ? 1 : longest * 9 / 10
        let rest = schedule.random.chance(0.7) ? 0 : 2 * lease
        func stall(_ name: String) {
            let milliseconds = schedule.random.number(shortest...longest)
            if let process = cluster.processes[name] { cluster.stall(process, for: UInt64(milliseconds)) }
            schedule.later(3 * milliseconds...3 * milliseconds + rest) { stall(name) }
        }
        for name in scenario.nodes { schedule.later(0...lease) { stall(name) } }
    }

    func chargeForRequests() { cluster.requestCost = 1...(schedule.random.chance(0.5) ? 5 : lease / 4 - 1) }

    /// A shard refuses Sets while one of its replicas is full (R13), so this is a fault of the whole cluster.
    func limitMemory() {
        schedule.ledger.begin([.cluster])
        for name in schedule.targets() { cluster.memoryLimits[name] = schedule.random.number(500...5000) * 1000 }
    }
}
