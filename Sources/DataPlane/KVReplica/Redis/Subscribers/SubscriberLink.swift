import KVCore
import KVMetadata
import KVRedisCommands
import KVWire

/// What one other node has yet to learn of this node's subscribers. One report is under way to it at a time.
///
/// A report has absolute counts, so the subscriptions of a failed one are simply sent again. The directory numbers its
/// changes; that number is its *revision*.
struct SubscriberLink {
    private struct Report {
        let number: UInt64
        let subscribers: [Subscriber]
        /// The revision that the node knows once it has this report, or nil if more reports must follow.
        let revision: Int?
    }

    private static let maxReportBytes = 32 << 10

    /// The subscriptions whose counts have changed, or nil if the node must get all of them.
    private var changed: Set<Subscriber>?
    /// The number of the last report that the node has accepted.
    private var accepted: UInt64 = 0
    private var underWay: Report?
    private var knownRevision = 0
    private var sentAt: MonotonicTime?
    /// Whether the last report has failed.
    private var isFailing = false

    /// Whether it is worth waiting until the node knows this revision.
    func lacks(_ revision: Int) -> Bool { !isFailing && knownRevision < revision }

    mutating func noteChange(of subscriber: Subscriber) { changed?.insert(subscriber) }

    /// Whether a report is due: at once after a change, and otherwise once in a period, to show that this node lives
    /// or to notice that the other one is back.
    func isDue(revision: Int, isIdle: Bool, period: UInt64, now: MonotonicTime) -> Bool {
        guard underWay == nil else { return false }
        if lacks(revision) { return true }
        return (isFailing || !isIdle) && sentAt.map { now >= $0 + period } ?? true
    }

    mutating func beginReport(_ number: UInt64, of counts: SubscriberCounts, revision: Int, now: MonotonicTime)
        -> ReportSubscribersRequest
    {
        if changed == nil {
            accepted = 0
            // A node that fails gets only empty reports, until it answers one.
            if !isFailing { changed = Set(counts.all) }
        }
        var subscribers: [Subscriber] = []
        var bytes = 0
        for subscriber in changed ?? [] {
            if bytes >= Self.maxReportBytes { break }
            subscribers.append(subscriber)
            bytes += subscriber.reportBytes
        }
        changed?.subtract(subscribers)
        underWay = Report(number: number, subscribers: subscribers, revision: changed?.isEmpty == true ? revision : nil)
        sentAt = now
        return ReportSubscribersRequest(
            number: number,
            previous: accepted,
            counts: subscribers.map { ReportSubscribersRequest.Count($0, count: counts[$0]) }
        )
    }

    /// - Parameter response: nil if the request has failed.
    mutating func endReport(_ number: UInt64, with response: ReportSubscribersResponse?) {
        guard let report = underWay, report.number == number else { return }
        underWay = nil
        let wasFailing = exchange(&isFailing, with: response == nil)
        guard let response else {
            // The changes must not pile up for a node that is gone.
            if wasFailing { beginAgain() } else { changed?.formUnion(report.subscribers) }
            return
        }
        if response.beginAgain { return beginAgain() }
        accepted = number
        knownRevision = report.revision ?? 0
    }

    private mutating func beginAgain() {
        changed = nil
        knownRevision = 0
    }
}

extension Subscriber {
    init(_ count: ReportSubscribersRequest.Count) {
        let topic: Topic = count.channel == 0 ? .pattern(count.pattern) : .channel(hash: count.channel)
        self.init(topic, for: Listener(reported: count.readPrefixes))
    }

    fileprivate var reportBytes: Int {
        let patternBytes = if case .pattern(let pattern) = topic { pattern.count } else { 0 }
        return listener.reported.reduce(24 + patternBytes) { $0 + 4 + $1.count }
    }
}

extension ReportSubscribersRequest.Count {
    fileprivate init(_ subscriber: Subscriber, count: Int) {
        self.init(readPrefixes: subscriber.listener.reported, subscribers: count)
        switch subscriber.topic {
        case .channel(let hash): channel = hash
        case .pattern(let text): pattern = text
        }
    }
}

/// A report has the selected database as a last prefix that matches no channel. Release 0.5.0 expects it there.
extension Listener {
    private static let databaseMarks = (0..<RedisPartition.databaseCount).map { Array("selected \($0)".utf8) }

    fileprivate var reported: [[UInt8]] { readPrefixes + (database.map { [Self.databaseMarks[$0]] } ?? []) }

    fileprivate init(reported prefixes: [[UInt8]]) {
        let database = prefixes.last.flatMap(Self.databaseMarks.firstIndex)
        self.init(readPrefixes: database == nil ? prefixes : prefixes.dropLast(), database: database)
    }
}
