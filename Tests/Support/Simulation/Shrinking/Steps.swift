internal import KVShardMap

/// Starts the faults and calls of a history, and records them as a `Trace`. When it replays one, it starts only those
/// that are listed.
///
/// Each step has a random stream of its own, so it does the same whichever other steps are left out. That stream is
/// `SimulatedCluster.random` while the step's code runs, also later in its timers, completions and tasks.
final class Steps {
    /// On whose behalf code runs.
    final class Context {
        let step: Trace.Step?
        var random: SeededRandom
        private let asideSeed: UInt64
        /// For draws whose count depends on other steps, such as those of retries and of new connections.
        private(set) lazy var aside = Context(step, SeededRandom(seed: asideSeed))

        init(_ step: Trace.Step?, _ random: SeededRandom) {
            var random = random
            asideSeed = random.next()
            self.step = step
            self.random = random
        }
    }

    /// What a caller does again and again. It calls `done` when it is ready for its next round.
    typealias Round = (_ done: @escaping () -> Void) -> Void
    /// Calls `begin` when the step with this number is due, or never. A replay has the times, and does not ask.
    typealias Wait = (_ number: Int, _ begin: @escaping () -> Void) -> Void

    private static let pulseMilliseconds: UInt64 = 200

    /// It is nil in the code of servers and checkers.
    var current: Context?
    /// What has happened so far.
    private(set) var trace = Trace()
    private(set) var observer: ((SimulatedHistory.Event) -> Void)?
    /// When the faults began, by the time that the machines were awake.
    private(set) var origin: UInt64?

    private unowned let cluster: SimulatedCluster
    /// The steps to replay by their names, or nil if the seed decides.
    private var listed: [String: [Trace.Step]]?
    private var callerCounts: [String: Int] = [:]
    private var haveFaultsEnded = false

    init(_ cluster: SimulatedCluster) { self.cluster = cluster }

    /// Milliseconds since the faults began, without those for which all machines slept.
    var elapsed: UInt64 { origin.map { cluster.awake - $0 } ?? 0 }

    // MARK: The course of a history

    func follow(_ scenario: Scenario, observer: ((SimulatedHistory.Event) -> Void)?) {
        trace.seed = scenario.seed
        trace.plannedNodes = scenario.plannedNodes
        trace.timing = scenario.trace?.timing ?? 0
        trace.features = scenario.features
        listed = scenario.trace.map { Dictionary(grouping: $0.steps, by: \.name) }
        cluster.noise.separate(seed: SeededRandom.stream("timing", trace.timing, of: trace.seed).first)
        self.observer = observer
        observer?(.begin(trace))
        if observer != nil { pulse() }
    }

    func beginFaults() {
        cluster.log("the faults and calls begin")
        origin = cluster.awake
        tellEnd(Self.pulseMilliseconds)
    }

    func endFaults() {
        tellEnd(elapsed)
        haveFaultsEnded = true
    }

    private func pulse() {
        tellEnd(haveFaultsEnded ? trace.end : elapsed + Self.pulseMilliseconds)
        cluster.after(Self.pulseMilliseconds) { [self] in pulse() }
    }

    private func tellEnd(_ time: UInt64) {
        trace.end = time
        observer?(.pulse(end: time))
    }

    // MARK: Starting steps

    /// Adds a caller, whose rounds are steps. The callers of one kind are named `kind.1`, `kind.2` and so on. A history
    /// must be valid with any subset of the rounds.
    /// - Parameter pause: draws the milliseconds before the next round.
    func addCaller(_ kind: String, pause: @escaping () -> UInt64, _ round: @escaping Round) {
        let count = callerCounts[kind, default: 0] + 1
        callerCounts[kind] = count
        addSeries("\(kind).\(count)", wait: { [cluster] _, begin in cluster.after(pause(), begin) }, round)
    }

    /// Runs steps of one name, one after the other.
    func addSeries(_ name: String, wait: @escaping Wait, _ round: @escaping Round) {
        func next(_ index: Int) {
            func perform(number: Int, at time: UInt64) {
                plan(name, at: max(time, elapsed + 1)) { [self] in
                    within(record(name, number)) { round { next(index + 1) } }
                }
            }
            guard let listed else {
                let pauses = Context(nil, .stream("pause of \(name)", UInt64(index), of: trace.seed))
                return within(pauses) { wait(index) { perform(number: index, at: 0) } }
            }
            guard let steps = listed[name], index < steps.count else { return }
            perform(number: steps[index].number, at: steps[index].time)
        }
        next(0)
    }

    /// Runs a fault that has a fixed place in a history, unless a replay leaves it out.
    func once(_ name: String, _ body: () -> Void) {
        if let listed, listed[name] == nil { return }
        within(record(name, 0), body)
    }

    /// A replay plans a step sooner than the original history does. So that both have the same order of events, steps
    /// come last in their millisecond, and in an order that depends only on their names.
    private func plan(_ name: String, at time: UInt64, _ body: @escaping () -> Void) {
        cluster.last(after: time - elapsed, rank: SeededRandom.hash(name)) { [self] in
            // The timer is early if the machines have slept meanwhile.
            if elapsed < time { plan(name, at: time, body) } else { body() }
        }
    }

    private func record(_ name: String, _ number: Int) -> Context {
        let step = Trace.Step(name: name, number: number, time: elapsed)
        trace.steps.append(step)
        observer?(.step(step))
        return Context(step, .stream("step of \(name)", UInt64(number), of: trace.seed))
    }

    // MARK: Contexts

    func within<Value>(_ context: Context?, _ body: () -> Value) -> Value {
        let outer = exchange(&current, with: context)
        defer { current = outer }
        return body()
    }

    /// Runs code that is no step, such as a caller's initializer, with a stream of this name.
    func prepare<Value>(_ name: String, _ body: () -> Value) -> Value {
        within(Context(nil, .stream("preparation of \(name)", of: trace.seed)), body)
    }

    /// Runs code whose draws must not move those of the current step.
    func aside<Value>(_ body: () -> Value) -> Value { within(current?.aside, body) }

    /// Returns a completion that continues the current step, even if other code calls it.
    func bind<Value>(_ body: @escaping (Value) -> Void) -> (Value) -> Void {
        { [self, context = current] value in within(context) { body(value) } }
    }
}
