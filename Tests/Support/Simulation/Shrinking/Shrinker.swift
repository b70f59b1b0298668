/// Cuts a failing trace down by delta debugging: it leaves out large parts, then smaller ones, and keeps each cut after
/// which the trace still fails.
///
/// The shrinker leaves out kinds of faults, the history's tail, single faults, early calls, features, callers and
/// single calls. It keeps each cut after which the same symptom remains. It also tries each fault's removal with other
/// delays of the messages (`timing=1`), because a fault may only have arranged a race.
///
/// Leaving out one step changes little else. A step draws from a random stream of its own, which follows from the seed,
/// its name and its number. Links, disks and timers each have a new stream in every millisecond. The servers' reactions
/// still differ: without an earlier crash, a later one may hit a follower instead of the primary.
package struct Shrinker {
    /// How many other timings it tries before it takes a fault for necessary.
    private static let otherTimings: UInt64 = 3

    /// The smallest failing trace so far.
    package private(set) var best: Trace
    package private(set) var runCount = 0
    /// It has run out of time or runs, so a smaller trace may fail too.
    package private(set) var isInterrupted = false

    private let mayContinue: (_ runCount: Int) -> Bool
    private let replay: (Trace) -> Trace?
    private var tried: Set<Trace> = []

    /// - Parameters:
    ///   - mayContinue: is asked before each run.
    ///   - replay: returns nil unless the trace fails in the wanted way, and else what has happened until the failure.
    package init(
        _ failing: Trace,
        mayContinue: @escaping (_ runCount: Int) -> Bool,
        replay: @escaping (Trace) -> Trace?
    ) {
        best = failing
        self.mayContinue = mayContinue
        self.replay = replay
    }

    /// Shrinks until no single cut is possible. Faults go before calls, because many calls make a race likely to recur.
    /// - Parameter progress: is told of `best` after each pass that has changed it.
    package mutating func run(progress: (Trace) -> Void = { _ in }) {
        let passes: [(inout Shrinker) -> Void] = [
            { $0.removeNames(of: \.faults) }, { $0.cutTail() }, { $0.removeSteps(\.faults) },
            { $0.removeEarlyCalls() }, { $0.removeFeatures() }, { $0.removeNames(of: \.calls) },
            { $0.removeFaultsUnderOtherTimings() }, { $0.removeSteps(\.calls) },
        ]
        var before: Trace?
        while best != before, !isInterrupted {
            before = best
            for pass in passes {
                let old = best
                pass(&self)
                if best != old { progress(best) }
            }
        }
    }

    // MARK: Passes

    /// Removes whole kinds of faults, or whole callers.
    private mutating func removeNames(of steps: (Trace) -> [Trace.Step]) {
        remove(
            parts: { Set(steps($0).map(\.name)).sorted() },
            by: { trace, names in trace.steps.removeAll { names.contains($0.name) } }
        )
    }

    private mutating func removeSteps(_ steps: (Trace) -> [Trace.Step]) {
        remove(
            parts: { steps($0).map(\.label) },
            by: { trace, labels in trace.steps.removeAll { labels.contains($0.label) } }
        )
    }

    private mutating func removeFeatures() { remove(parts: \.otherFeatures, by: { $0.features.subtract($1) }) }

    /// Searches for the earliest moment at which the faults can be mended. The steps after that moment move with it.
    private mutating func cutTail() {
        var tooEarly: UInt64 = 0
        while best.end > tooEarly + max(200, best.end / 4) {
            let (old, new) = (best.end, (tooEarly + best.end) / 2)
            var trace = best
            trace.end = new
            trace.steps.removeAll { new < $0.time && $0.time < old }
            for index in trace.steps.indices where trace.steps[index].time >= old {
                trace.steps[index].time -= old - new
            }
            if !attempt(trace) { tooEarly = new }
        }
    }

    /// Keeps the last eighth of the calls, or else more. Most failures need only those just before them.
    private mutating func removeEarlyCalls() {
        let calls = best.calls
        for count in [calls.count / 8, calls.count / 4, calls.count / 2] where count > 0 {
            var trace = best
            let early = Set(calls.dropLast(count))
            trace.steps.removeAll(where: early.contains)
            if attempt(trace) { return removeEarlyCalls() }
        }
    }

    /// A fault may only have shifted some messages so that they met in a race. Another timing can do that too.
    private mutating func removeFaultsUnderOtherTimings() {
        for offset in 0...Self.otherTimings {
            for fault in best.faults.reversed() {
                var trace = best
                trace.steps.removeAll { $0.label == fault.label }
                trace.timing += offset
                if trace.steps.count < best.steps.count { attempt(trace) }
            }
        }
    }

    /// Tries without all parts, then without each half, each quarter, and so on. It begins at the end, because a cut
    /// changes nothing before it.
    private mutating func remove(parts: (Trace) -> [String], by removal: (inout Trace, Set<String>) -> Void) {
        var size = parts(best).count
        while size > 0, !isInterrupted {
            var pending = parts(best)
            while !pending.isEmpty, !isInterrupted {
                var trace = best
                removal(&trace, Set(pending.suffix(size)))
                pending.removeLast(min(size, pending.count))
                if trace != best { attempt(trace) }
            }
            size = size == 1 ? 0 : (min(size, parts(best).count) + 1) / 2
        }
    }

    /// Returns whether the trace still fails.
    @discardableResult
    private mutating func attempt(_ trace: Trace) -> Bool {
        guard !isInterrupted, tried.insert(trace).inserted else { return false }
        guard mayContinue(runCount) else {
            isInterrupted = true
            return false
        }
        runCount += 1
        guard let happened = replay(trace) else { return false }
        best = happened
        best.end = min(happened.end, trace.end)
        return true
    }
}
