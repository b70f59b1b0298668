import ConformanceVectors
import KVCore
import Testing

/// ttl.json: the deadlines that a server gives.
struct ConformanceValueTests {
    private struct TimeToLiveVectors: Decodable {
        struct Deadline: Decodable {
            let ttlMs: Decimal64<Int64>
            let now: Decimal64<UInt64>
            let expiresAtMs: Decimal64<UInt64>
        }

        struct State: Decodable {
            let expiresAtMs: Decimal64<UInt64>
            let now: Decimal64<UInt64>
            let isExpired: Bool
            let ttlMsRemaining: Decimal64<Int64>?
        }

        let deadlines: [Deadline]
        let states: [State]
        let refusedTtlMs: [Decimal64<Int64>]
    }

    @Test func timesToLive() throws {
        let vectors: TimeToLiveVectors = try Vectors.load("ttl.json")
        for vector in vectors.deadlines {
            let deadline = TimeToLive.deadline(ttlMilliseconds: vector.ttlMs.value, now: vector.now.value)
            #expect(deadline == vector.expiresAtMs.value, "\(vector)")
        }
        for vector in vectors.states {
            let (deadline, now) = (vector.expiresAtMs.value, vector.now.value)
            #expect(TimeToLive.isExpired(deadline: deadline, now: now) == vector.isExpired, "\(vector)")
            if let remaining = vector.ttlMsRemaining {
                #expect(TimeToLive.remainingMilliseconds(deadline: deadline, now: now) == remaining.value, "\(vector)")
            }
        }
        #expect(!vectors.refusedTtlMs.isEmpty && vectors.refusedTtlMs.allSatisfy { $0.value < 0 })
    }
}
