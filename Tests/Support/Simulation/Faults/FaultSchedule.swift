internal import KVHistory
internal import KVShardMap

/// Decides when the faults of a history begin and end, and which nodes they hit. It enters each in the ledger.
final class FaultSchedule {
    /// A step of the protocol. A fault that is aimed at one strikes within two milliseconds after it.
    enum Moment: CaseIterable {
        case delivery, flush, viewChange, answer, page, recoveryReport
    }

    let cluster: SimulatedCluster
    let ledger: FaultLedger
    let scenario: Scenario
    private(set) var isStopped = false
    /// For how long faults have stood still, or will have when the standstill is over.
    private var postponedMilliseconds: UInt64 = 0
    private var aimed: [(number: Int, moment: Moment, strike: (_ node: String) -> Void)] = []
    private var lastAimed = 0
    /// The node at which the moment of the current fault has happened.
    private var focus: String?

    init(_ scenario: Scenario, _ cluster: SimulatedCluster, _ ledger: FaultLedger) {
        (self.scenario, self.cluster, self.ledger) = (scenario, cluster, ledger)
    }

    /// The stream of the current fault.
    var random: SeededRandom {
        get { cluster.random }
        set { cluster.random = newValue }
    }

    var lease: Int { Int(scenario.leaseMilliseconds) }

    // MARK: When

    func stop() { (isStopped, aimed) = (true, []) }

    /// What is broken now stays so for this long, and nothing else breaks.
    func standStill(_ milliseconds: UInt64) {
        cluster.log("nothing changes for \(milliseconds) ms")
        postponedMilliseconds += milliseconds
        aimed = []
    }

    func later(_ milliseconds: Int, _ body: @escaping () -> Void) {
        cluster.after(UInt64(milliseconds)) { [self, before = postponedMilliseconds] in
            if isStopped { return }
            if postponedMilliseconds == before { body() } else { later(Int(postponedMilliseconds - before), body) }
        }
    }

    func later(_ range: ClosedRange<Int>, _ body: @escaping () -> Void) { later(random.number(range), body) }

    /// Strikes at the next moment of a random kind, or after four leases if none comes.
    func aim(_ strike: @escaping () -> Void) {
        let moment = cluster.steps.aside { Moment.allCases.randomElement(using: &random)! }
        let delay = cluster.steps.aside { random.number(0...2) }
        let strikeSoon = cluster.steps.bind { [self] (node: String) in
            later(delay) { [self] in
                focus = node
                strike()
                focus = nil
            }
        }
        lastAimed += 1
        aimed.append((lastAimed, moment, strikeSoon))
        later(4 * lease) { [self, number = lastAimed] in
            guard let index = aimed.firstIndex(where: { $0.number == number }) else { return }
            aimed.remove(at: index)
            strike()
        }
    }

    func note(_ moment: Moment, at node: String) {
        guard let index = aimed.firstIndex(where: { $0.moment == moment }) else { return }
        let strike = aimed.remove(at: index).strike
        strike(node)
    }

    /// How long a fault lasts: most are over soon, compared with a lease.
    func duration() -> Int {
        if scenario.hasLastingFaults { return scenario.milliseconds }
        return random.number(random.chance(0.6) ? 1...2 * lease : 2 * lease...8 * lease)
    }

    /// Enters a fault in the ledger, and calls `mend` when its time is over.
    func hold(_ subjects: [FaultLedger.Subject], for milliseconds: Int? = nil, mend: @escaping () -> Void) {
        ledger.begin(subjects)
        later(milliseconds ?? duration()) { [self] in
            mend()
            ledger.end(subjects, aftermath: 3 * scenario.leaseMilliseconds)
        }
    }

    /// Starts a node that has just gone down: at once, or after a fault's usual time.
    func restartLater(_ name: String) {
        let isQuick = random.chance(0.3)
        hold([.node(name)], for: isQuick ? random.number(1...50) : nil) { [cluster] in cluster.startIfDown(name) }
    }

    // MARK: Where

    /// The node that the next fault hits.
    /// - Parameter reach: from this reach on, the fault may hit other nodes than the scenario's victim.
    func target(spreadingAt reach: Fault.Reach = .oneDisk) -> String {
        if scenario.reach < reach { return scenario.victim }
        let (node, followsFocus) = (scenario.nodes.randomElement(using: &random)!, random.chance(0.5))
        return followsFocus ? focus ?? node : node
    }

    /// One node, some, or all of them.
    func targets(spreadingAt reach: Fault.Reach = .oneDisk) -> [String] {
        let first = target(spreadingAt: reach)
        let share = scenario.reach < reach ? 0 : [0, 0, 0.5, 1, 1].randomElement(using: &random)!
        return scenario.nodes.filter { $0 == first || random.chance(share) }
    }
}
