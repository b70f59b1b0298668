import Dispatch
import KVCore
import KVServerProtocol
import KVWire
import Testing

struct CallMeterTests {
    private let meter = CallMeter { .zero }
    private let get = Method.get.rawValue

    private var totals: [CallMeter.Total] { CallMeter.totals(of: [meter], redisCommands: ["GET", "SET"]) }

    private func end(_ port: ClientCall.Port, _ command: UInt16, _ outcome: CallOutcome = .ok, microseconds: UInt64 = 0)
    {
        var call = ClientCall(port: port, command: command, connection: 1, arrivedAt: .zero)
        call.outcome = outcome
        meter.end(call, now: StopwatchTime(nanoseconds: 1000 * microseconds))
    }

    @Test func theCallsOfClientsAreCountedByPortCommandAndOutcome() {
        end(.native, get)
        end(.native, get, CallOutcome(.unavailable))
        end(.grpc, get)
        end(.redis, 1, CallOutcome(redisError: "OOM full".utf8))
        end(.peer, get)
        #expect(
            totals.map { "\($0.port) \($0.command) \($0.latency.count)" } == [
                "native Get 2", "grpc Get 1", "redis SET 1",
            ]
        )
        #expect(totals.map(\.errors) == [["UNAVAILABLE": 1], [:], ["OOM": 1]])
    }

    @Test(arguments: StatusCode.allCases.filter { $0 != .ok }) func aStatusHasItsName(code: StatusCode) {
        end(.grpc, get, CallOutcome(code))
        #expect(totals.map(\.errors) == [[code.name: 1]])
    }

    @Test func noCallerCanAddASeries() {
        for command: UInt16 in [2, 255, 256, .max] {
            end(.redis, command, CallOutcome(redisError: "OOM\(command) made up".utf8))
        }
        #expect(totals.map(\.command) == ["other"])
        #expect(totals.map(\.errors) == [["ERR": 4]])
    }

    @Test(arguments: [1001, 2501, 70_000, 4_000_000, 19_000_000])
    func failedCallsShowInTheQuantilesWithinAFactorOfTwo(microseconds: Int) throws {
        for _ in 1...98 { end(.native, get, microseconds: 50) }
        for _ in 1...2 { end(.native, get, CallOutcome(.unknown), microseconds: UInt64(microseconds)) }
        let latency = try #require(totals.first).latency
        #expect(latency.microseconds(at: 0.5) <= 100)
        #expect((microseconds / 2...microseconds * 2).contains(latency.microseconds(at: 0.99)))
    }

    @Test func theTotalsHaveTheCallsOfAllThreads() {
        let shared = CallMeter(isShared: true) { .zero }
        let call = ClientCall(port: .native, command: get, connection: 1)
        DispatchQueue.concurrentPerform(iterations: 4) { _ in
            for _ in 1...10_000 { shared.end(call, now: .zero) }
        }
        end(.native, get)
        #expect(CallMeter.totals(of: [meter, shared], redisCommands: []).map(\.latency.count) == [40_001])
    }
}
