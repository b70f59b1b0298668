import KVCluster
import KVCore
import KVStatus
import KVWire
import Testing

@testable import KVNode

@Suite struct ObservationTests {
    private func at(_ milliseconds: UInt64) -> MonotonicTime { MonotonicTime.zero + 100_000 + milliseconds }

    @Test(arguments: ["Get", "Run"]) func theLoadIsThatOfClientsSinceTheLastSample(method: String) {
        var (get, heartbeat) = (RequestMeter.Total(method: method), RequestMeter.Total(method: "Heartbeat"))
        var history = LoadHistory(now: at(0))
        for round in 1...100 {
            get.requests += 500
            get.buckets[0] += 98
            get.buckets[4] += 2
            heartbeat.requests += 25
            history.add([get, heartbeat], memoryBytes: round, now: at(UInt64(round) * 5000))
        }
        let samples = history.samples(now: at(501_000))
        let last = LoadSample(
            ageMilliseconds: 1000,
            durationMilliseconds: 5000,
            requests: 500,
            medianMicroseconds: 51,
            p99Microseconds: 1750,
            memoryBytes: 100
        )
        #expect(samples.count == 60 && samples.last == last)
    }

    /// A program that connects for each write repeats four calls.
    @Test(arguments: 2...16) func eachCallOfARepeatedSequenceIsTimed(length: Int) {
        let meter = RequestMeter { StopwatchTime(nanoseconds: 1) }
        let timed = (0..<1000).filter { _ in meter.beginBatch() != .zero }
        #expect(Set(timed.map { $0 % length }).count == length)
    }

    @Test func equalProblemsOfSeveralNodesAreNamedOnce() {
        let problems: [Problem] = [
            .clockDiffers("n2", limitSeconds: 2), .registryFails(at: "n1", "no space"),
            .shardsAwaitAbsent([4, 1], nodes: ["n3"], haveEnded: true), .registryFails(at: "n2", "no space"),
            .shardsAwaitAbsent([2, 4], nodes: ["n3"], haveEnded: true), .clockDiffers("n2", limitSeconds: 2),
        ]
        let merged = problems.map { Problem($0.report) }.merged
        #expect(merged.map(\.kind) == [.shardsAwaitAbsent, .registryFails, .clockDiffers])
        #expect(merged[0].text.hasPrefix("shards 1, 2, 4: waiting for n3") && merged[1].text.hasPrefix("n1, n2: "))
        #expect(Problem(ProblemReport(kind: "of a newer server", summary: "something")).text == "something")
    }
}
