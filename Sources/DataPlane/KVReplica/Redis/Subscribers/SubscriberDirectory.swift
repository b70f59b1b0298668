package import KVCore
package import KVMembership
package import KVMetadata
package import KVRedisCommands
import Synchronization

/// Knows the Redis subscriptions at all nodes, so that PUBLISH can count them without asking anybody (rule F4 of
/// docs/internals/replication.md). It does no I/O: `SubscriberReporter` carries its reports to the other nodes.
///
/// Nothing of it is durable. A node repeats a report once in a lease period while it has subscribers, and the others
/// forget those after four periods of silence. The reports also spread what clients have set with CONFIG SET.
package final class SubscriberDirectory: SubscriberRegistry {
    /// The actions that are due.
    package struct Work {
        package var reports: [(node: String, request: ReportSubscribersRequest)] = []
        package var completions: [Completion] = []
    }

    package struct Completion: Sendable {
        fileprivate let revision: Int
        package let run: @Sendable () -> Void
    }

    /// What another process has reported.
    private struct Reported {
        var counts = SubscriberCounts()
        var number: UInt64 = 0
        var heardAt = MonotonicTime.zero
    }

    private struct SettingKey: Hashable {
        let caller: String
        let database: Int
    }

    private struct State {
        var own = SubscriberCounts()
        var reported: [UInt64: Reported] = [:]
        var settings: [SettingKey: ReportSubscribersRequest.EventSetting] = [:]
        /// It grows with each change that this node's port makes.
        var revision = 0
        var links: [String: SubscriberLink] = [:]
        var lastNumber: UInt64 = 0
        var waiting: [Completion] = []
        /// How many of `own` each channel or pattern has, and how many of those topics are patterns.
        var ownTopics: [Subscriber.Topic: Int] = [:]
        var ownPatternCount = 0
        /// The subscriptions of closed connections that are still in `own`.
        var leaving: [Subscriber] = []

        mutating func change(_ subscriber: Subscriber, by difference: Int) {
            own[subscriber] += difference
            revision += 1
            // Iterating over the dictionary itself would share the links, so that each change copies all earlier ones.
            for node in Array(links.keys) { links[node]?.noteChange(of: subscriber) }
            let topicCount = ownTopics.count
            let count = ownTopics[subscriber.topic, default: 0] + difference
            ownTopics[subscriber.topic] = count > 0 ? count : nil
            if case .pattern = subscriber.topic { ownPatternCount += ownTopics.count - topicCount }
        }
    }

    private static let maxImmediateRemovals = 64
    /// How many of the leaving subscriptions one call of `work` removes.
    private static let maxRemovals = 1000

    private let process: UInt64
    private let times: ReplicationTimes
    private let clock: ClusterClock
    private let state = Mutex(State())

    package init(process: UInt64, times: ReplicationTimes, clock: ClusterClock) {
        self.process = process
        self.times = times
        self.clock = clock
    }

    // MARK: Counting

    /// The number of subscriptions that get a message on a channel of a database.
    /// - Parameter spend: charges steps of the Run's work budget, and returns whether it may go on. Once it may not,
    ///   every pattern that begins like the channel counts.
    func count(of channel: Bytes, in database: Int, scope: MessageScope, spend: (Int) -> Bool) -> Int {
        let matches = state.withLock { state in
            var matches = SubscriberCounts.Matches()
            state.own.find(channel, in: database, scope: scope, &matches)
            for other in state.reported.values { other.counts.find(channel, in: database, scope: scope, &matches) }
            return matches
        }
        var count = matches.candidates.reduce(matches.count) { $0 + $1.total }
        guard spend(16 * matches.lookupCount) else { return count }
        // A compiled pattern takes 2 KiB or more, which is too much to keep for the subscribers of all nodes.
        for candidates in matches.candidates {
            for (pattern, subscribers) in candidates.counts {
                guard spend(64 + 16 * pattern.count + channel.count) else { return count }
                if pattern.withUnsafeBytes(Glob.init)?.matches(channel) != true { count -= subscribers }
            }
        }
        return count
    }

    var ownTopicCounts: (channels: Int, patterns: Int) {
        state.withLock { ($0.ownTopics.count - $0.ownPatternCount, $0.ownPatternCount) }
    }

    // MARK: This node's port

    package func add(_ subscriber: Subscriber) { state.withLock { $0.change(subscriber, by: 1) } }
    package func remove(_ subscriber: Subscriber) { state.withLock { $0.change(subscriber, by: -1) } }

    package func removeSoon(_ subscribers: [Subscriber]) {
        state.withLock { state in
            guard subscribers.count <= Self.maxImmediateRemovals else { return state.leaving += subscribers }
            for subscriber in subscribers { state.change(subscriber, by: -1) }
        }
    }

    package func eventLetters(of caller: String, in database: Int) -> String? {
        state.withLock { $0.settings[SettingKey(caller: caller, database: database)]?.letters }
    }

    package func setEventLetters(_ letters: String, of caller: String, in database: Int) {
        let key = SettingKey(caller: caller, database: database)
        let now = clock.wall.milliseconds
        state.withLock { state in
            let time = max(now, (state.settings[key]?.wallMilliseconds ?? 0) &+ 1)
            state.settings[key] = .init(caller: caller, database: database, letters: letters, wallMilliseconds: time)
            state.revision += 1
        }
    }

    /// Has `work` return the completion once every node that answers knows all changes so far.
    package func whenReported(_ completion: @escaping @Sendable () -> Void) {
        state.withLock { $0.waiting.append(Completion(revision: $0.revision, run: completion)) }
    }

    // MARK: Reports

    /// Whether there has never been anything to report, to wait for or to forget.
    package var isUnused: Bool {
        state.withLock { $0.revision == 0 && $0.waiting.isEmpty && $0.reported.isEmpty && $0.settings.isEmpty }
    }

    /// - Parameters:
    ///   - peers: the other nodes that may execute a PUBLISH.
    ///   - lost: those of them for which nobody waits, because they are silent or have exited.
    package func work(for peers: [String], lost: Set<String>, now: MonotonicTime) -> Work {
        state.withLock { state in
            var work = Work()
            for _ in 0..<min(Self.maxRemovals, state.leaving.count) {
                let subscriber = state.leaving.removeLast()
                state.change(subscriber, by: -1)
            }
            if state.leaving.isEmpty { state.leaving = [] }
            for (process, other) in state.reported where now > other.heardAt + 4 * times.lease {
                state.reported[process] = nil
            }
            for node in Set(state.links.keys).subtracting(peers) { state.links[node] = nil }
            let isIdle = state.own.isEmpty && state.settings.isEmpty
            for node in peers.sorted() {
                var link = state.links.removeValue(forKey: node) ?? SubscriberLink()
                defer { state.links[node] = link }
                guard link.isDue(revision: state.revision, isIdle: isIdle, period: times.lease, now: now) else {
                    continue
                }
                state.lastNumber += 1
                var request = link.beginReport(state.lastNumber, of: state.own, revision: state.revision, now: now)
                request.process = process
                request.eventSettings = Array(state.settings.values)
                work.reports.append((node, request))
            }
            let awaited = state.links.filter { !lost.contains($0.key) }.values
            let doneCount = state.waiting.prefix { next in !awaited.contains { $0.lacks(next.revision) } }.count
            work.completions = Array(state.waiting.prefix(doneCount))
            state.waiting.removeFirst(doneCount)
            return work
        }
    }

    /// - Parameter response: nil if the request has failed.
    package func endReport(_ number: UInt64, to node: String, with response: ReportSubscribersResponse?) {
        state.withLock { $0.links[node]?.endReport(number, with: response) }
    }

    /// Applies another node's report. One that arrives after a later one changes nothing.
    package func take(_ report: ReportSubscribersRequest, now: MonotonicTime) -> ReportSubscribersResponse {
        state.withLock { state in
            for setting in report.eventSettings {
                let key = SettingKey(caller: setting.caller, database: setting.database)
                let known = state.settings[key].map { ($0.wallMilliseconds, $0.letters) } ?? (0, "")
                if (setting.wallMilliseconds, setting.letters) > known { state.settings[key] = setting }
            }
            let knownNumber = state.reported[report.process]?.number ?? 0
            guard knownNumber >= report.previous else { return ReportSubscribersResponse(beginAgain: true) }
            guard report.number > knownNumber else { return ReportSubscribersResponse() }
            var other = state.reported.removeValue(forKey: report.process) ?? Reported()
            if report.previous == 0 { other.counts = SubscriberCounts() }
            for count in report.counts { other.counts[Subscriber(count)] = count.subscribers }
            other.number = report.number
            other.heardAt = now
            state.reported[report.process] = other
            return ReportSubscribersResponse()
        }
    }
}
