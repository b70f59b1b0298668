import KVCore
import KVMetadata
import KVServerProtocol
import KVStatus
import KVWire
import Testing

@testable import KVNode

@Suite struct ObservationTests {
    private func at(_ milliseconds: UInt64) -> MonotonicTime { MonotonicTime.zero + 100_000 + milliseconds }

    @Test(arguments: [(ClientCall.Port.native, "Get"), (.grpc, "Get"), (.redis, "GET")])
    func theLoadIsThatOfClientsSinceTheLastSample(port: ClientCall.Port, command: String) {
        var get = CallMeter.Total(port: port, command: command)
        var status = CallMeter.Total(port: .native, command: "GetStatus")
        var history = LoadHistory(now: at(0))
        for round in 1...100 {
            get.latency.buckets[0] += 490
            get.latency.buckets[4] += 10
            status.latency.buckets[9] += 25
            history.add([get, status], memoryBytes: round, now: at(UInt64(round) * 5000))
        }
        let samples = history.samples(now: at(501_000))
        let last = LoadSample(
            ageMilliseconds: 1000,
            durationMilliseconds: 5000,
            requests: 500,
            medianMicroseconds: 51,
            p99Microseconds: 1250,
            memoryBytes: 100,
            ports: [PortLoad(port: "\(port)", requests: 500, medianMicroseconds: 51, p99Microseconds: 1250)]
        )
        #expect(samples.count == 60 && samples.last == last)
    }

    @Test func aPortsErrorsAreTheClustersOrTheCallers() throws {
        var set = CallMeter.Total(port: .redis, command: "SET")
        var history = LoadHistory(now: at(0))
        set.errors = ["TRYAGAIN": 50]
        history.add([set], memoryBytes: 0, now: at(5000))
        set.latency.buckets[0] = 100
        set.errors = ["TRYAGAIN": 51, "OOM": 2, "NOPERM": 7, "NOSCRIPT": 20]
        history.add([set], memoryBytes: 0, now: at(10_000))
        let port = try #require(history.newest?.ports.first)
        #expect(port.failed == 3 && port.refused == 7 && port.code == "OOM")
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
