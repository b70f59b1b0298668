/// Searches an order in which steps on one value can have happened, each at one moment between its begin and its end.
///
/// Time passes over the steps once. A step takes effect as late as it can: when it ends, or when another one needs it
/// first. What may be true at a moment is a set of situations, nearly always of one or two, because every value was
/// written once: a value can't go as long as somebody is still to see it.
struct OrderSearch {
    /// A read of a value, or a write of one, perhaps only in place of another one.
    struct Step {
        var expected: Int?
        var value: Int
        var isRead = false
        /// It may never have happened.
        var isOptional = false
        var span: Span
    }

    struct Failure {
        /// The first step that finds no place.
        var step: Int
        /// What the value may have been before.
        var values: Set<Int>
    }

    private struct Situation: Hashable {
        var value = 0
        /// The steps under way that have taken effect, by their places.
        var done: UInt64 = 0
        var usedRemovals = 0
    }

    /// What the whole history says of a value.
    private struct Fate {
        /// When the last step began that needs it in place.
        var lastSeen: UInt64 = 0
        /// Only a certain write ends it.
        var isReplaced = false
        var vanishesFrom = UInt64.max
    }

    /// When each write began that may have removed whatever was there, once.
    var spareRemovals: [UInt64] = []
    /// When the first step ended that needed a value in place.
    private(set) var firstSeen: [Int: UInt64] = [:]
    private var fates: [Int: Fate] = [:]
    private var steps: [Step] = []

    // The search's state.
    private var now: UInt64 = 0
    /// The steps under way, by place.
    private var places = [Int?](repeating: nil, count: 64)
    private var open: UInt64 = 0
    private var situations: Set<Situation> = [Situation()]

    mutating func add(_ step: Step) {
        steps.append(step)
        guard let seen = step.isRead ? step.value : step.expected, seen != 0 else { return }
        firstSeen[seen] = min(step.span.end, firstSeen[seen] ?? .max)
        fates[seen, default: Fate()].lastSeen = max(step.span.begin, fates[seen]?.lastSeen ?? 0)
        if !step.isRead { fates[seen]!.isReplaced = true }
    }

    /// The value may go by itself, from this time on.
    mutating func canVanish(_ value: Int, from time: UInt64) {
        fates[value, default: Fate()].vanishesFrom = min(time, fates[value]?.vanishesFrom ?? .max)
    }

    /// - Returns: nil if a linearizable order exists.
    mutating func run() -> Failure? {
        spareRemovals.sort()
        var events: [(time: UInt64, isEnd: Bool, step: Int)] = []
        for (index, step) in steps.enumerated() {
            events.append((step.span.begin, false, index))
            events.append((step.span.end, true, index))
        }
        events.sort { ($0.time, $0.isEnd ? 1 : 0, $0.step) < ($1.time, $1.isEnd ? 1 : 0, $1.step) }
        for event in events {
            now = event.time
            if event.isEnd {
                let values = Set(situations.map(\.value))
                end(event.step)
                if situations.isEmpty { return Failure(step: event.step, values: values) }
            } else {
                begin(event.step)
            }
        }
        return nil
    }

    private mutating func begin(_ step: Int) {
        precondition(~open != 0, "at most 64 operations on one key are under way at a time")
        let place = (~open).trailingZeroBitCount
        places[place] = step
        open |= 1 << place
        guard steps[step].isRead else { return }
        // A read costs nothing where its value is in place.
        situations = Set(
            situations.map { situation in
                var next = situation
                if situation.value == steps[step].value { next.done |= 1 << place }
                return next
            }
        )
    }

    private mutating func end(_ step: Int) {
        let place = places.firstIndex(of: step)!
        let bit: UInt64 = 1 << place
        var next: Set<Situation> = []
        var seen: Set<Situation> = []
        var rest: [Situation] = []
        for situation in situations {
            if situation.done & bit != 0 { next.insert(situation) } else { rest.append(situation) }
        }
        if steps[step].isOptional { next.formUnion(rest) }
        if !rest.isEmpty {
            let passing = passing
            while let situation = rest.popLast() {
                guard seen.insert(situation).inserted else { continue }
                for following in followers(of: situation, passing) {
                    if following.done & bit != 0 { next.insert(following) } else { rest.append(following) }
                }
            }
        }
        places[place] = nil
        open &= ~bit
        situations = Set(
            next.map { situation in
                var next = situation
                next.done &= ~bit
                return next
            }
        )
    }

    // MARK: What can happen next

    private func forEachOpen(_ steps: UInt64, _ body: (_ place: Int, _ step: Step) -> Void) {
        var left = steps
        while left != 0 {
            let place = left.trailingZeroBitCount
            left &= left - 1
            body(place, self.steps[places[place]!])
        }
    }

    /// Reads under way of a value.
    private func reads(of value: Int) -> UInt64 {
        var reads: UInt64 = 0
        forEachOpen(open) { place, step in if step.isRead && step.value == value { reads |= 1 << place } }
        return reads
    }

    /// Writes whose value all that see it have asked for already, with these: they fit in just before any other write,
    /// which hides them.
    private var passing: UInt64 {
        var passing: UInt64 = 0
        forEachOpen(open) { place, step in
            guard !step.isRead, step.expected == nil, step.value != 0 else { return }
            let fate = fates[step.value] ?? Fate()
            if fate.lastSeen <= now && !fate.isReplaced && fate.vanishesFrom == .max {
                passing |= 1 << place | reads(of: step.value)
            }
        }
        return passing
    }

    private func followers(of situation: Situation, _ passing: UInt64) -> [Situation] {
        var followers: [Situation] = []
        func follow(_ value: Int, _ done: UInt64, removals: Int = 0) {
            followers.append(
                Situation(
                    value: value,
                    done: situation.done | done | reads(of: value),
                    usedRemovals: situation.usedRemovals + removals
                )
            )
        }
        let fate = situation.value == 0 ? Fate() : fates[situation.value] ?? Fate()
        let mayGo = fate.lastSeen <= now
        forEachOpen(open & ~situation.done) { place, step in
            if step.isRead || !mayGo { return }
            if let expected = step.expected {
                if expected == situation.value { follow(step.value, 1 << place) }
            } else if !fate.isReplaced {
                follow(step.value, 1 << place | passing)
            }
        }
        guard situation.value != 0, mayGo, !fate.isReplaced else { return followers }
        if fate.vanishesFrom <= now {
            follow(0, 0)
        } else if situation.usedRemovals < spareRemovals.count && spareRemovals[situation.usedRemovals] <= now {
            follow(0, passing, removals: 1)
        }
        return followers
    }
}
