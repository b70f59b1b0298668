import KVCore
import KVMetadata
import KVRedisCommands
import KVShardMap
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// The reports from a node with subscribers to a node that executes PUBLISH.
@Suite final class SubscriberDirectoryTests: Sendable {
    private final class Pair {
        let port: SubscriberDirectory
        let primary: SubscriberDirectory
        var now = MonotonicTime(milliseconds: 1_000_000)

        init() {
            let context = Server().node.context
            port = SubscriberDirectory(process: 1, times: context.times, clock: context.clock)
            primary = SubscriberDirectory(process: 2, times: context.times, clock: context.clock)
        }

        func count(_ channel: String) -> Int {
            _ = primary.work(for: [], lost: [], now: now)
            return Array(channel.utf8).withUnsafeBytes {
                primary.count(of: $0, in: 0, scope: .everywhere) { _ in true }
            }
        }

        func nextReport() -> ReportSubscribersRequest? {
            let work = port.work(for: ["primary"], lost: [], now: now)
            for completion in work.completions { completion.run() }
            return work.reports.first?.request
        }

        func deliver(_ report: ReportSubscribersRequest) {
            port.endReport(report.number, to: "primary", with: primary.take(report, now: now))
        }

        func settle(after milliseconds: UInt64 = 0) {
            now = now + milliseconds
            while let report = nextReport() { deliver(report) }
        }
    }

    private let isConfirmed = Atomic(false)

    private func subscriber(_ channel: String) -> Subscriber {
        Subscriber(Array(channel.utf8).withUnsafeBytes { .init(channel: $0) }, for: Listener(readPrefixes: [[]]))
    }

    @Test func aSubscriptionIsConfirmedAfterTheLastOfItsReports() {
        let pair = Pair()
        for number in 0..<3000 { pair.port.add(subscriber("\(number)")) }
        pair.port.whenReported { self.isConfirmed.store(true, ordering: .relaxed) }
        var reportCount = 0
        while let report = pair.nextReport() {
            #expect(isConfirmed.load(ordering: .relaxed) == false)
            pair.deliver(report)
            reportCount += 1
        }
        #expect(isConfirmed.load(ordering: .relaxed) == true)
        #expect(reportCount > 1 && (0..<3000).allSatisfy { pair.count("\($0)") == 1 })
    }

    @Test func theSubscriptionsOfAClosedConnectionEndInSlices() {
        let pair = Pair()
        let subscribers = (0..<2500).map { subscriber("\($0)") }
        for subscriber in subscribers + [subscriber("0")] { pair.port.add(subscriber) }
        pair.settle()
        pair.port.removeSoon(subscribers)
        #expect(pair.port.ownTopicCounts.channels == 2500)
        pair.nextReport().map(pair.deliver)
        #expect(pair.port.ownTopicCounts.channels == 1500)
        pair.settle()
        #expect(pair.port.ownTopicCounts.channels == 1)
        #expect(pair.count("0") == 1 && (1..<2500).allSatisfy { pair.count("\($0)") == 0 })
    }

    @Test func aFailedReportIsRepeatedAndItsLateCopyIgnored() throws {
        let pair = Pair()
        pair.port.add(subscriber("old"))
        pair.settle()
        pair.port.add(subscriber("new"))
        pair.port.add(subscriber("brief"))
        pair.port.whenReported { self.isConfirmed.store(true, ordering: .relaxed) }
        let late = try #require(pair.nextReport())
        pair.port.endReport(late.number, to: "primary", with: nil)
        pair.port.remove(subscriber("brief"))
        pair.settle()
        // Nobody waits for a node that fails.
        #expect(isConfirmed.load(ordering: .relaxed) == true)
        pair.settle(after: 1000)
        _ = pair.primary.take(late, now: pair.now)
        #expect(["old", "new", "brief"].map(pair.count) == [1, 1, 0])
    }

    @Test func aSilentNodeIsForgottenAndReportsAllWhenItIsBack() {
        let pair = Pair()
        pair.port.add(subscriber("news"))
        for _ in 0..<10 {
            pair.settle(after: 1000)
            #expect(pair.count("news") == 1)
        }
        pair.now = pair.now + 5000
        #expect(pair.count("news") == 0)
        pair.settle()
        #expect(pair.count("news") == 1)
    }
}
