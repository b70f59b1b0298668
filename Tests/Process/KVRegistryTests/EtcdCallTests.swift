import KVRegistry
import Testing

@testable import KVRegistryBackends

/// Which members get a request, and when.
struct EtcdCallTests {
    private var call: EtcdCall

    init() throws { call = EtcdCall(endpoints: try EtcdAddress("etcd://a:1,b:1,c:1").endpoints, first: 1, term: 7) }

    private func words(_ steps: [EtcdCall.Step]) -> [String] {
        steps.map { step in
            switch step {
            case .send(let member): "send \(member)"
            case .probe(let member): "probe \(member)"
            case .succeed(let member, _, let wasRepeated): "succeed \(member)\(wasRepeated ? ", repeated" : "")"
            case .fail(let error, _): error.message + (error.isInDoubt ? ", in doubt" : "")
            }
        }
    }

    private mutating func tick(isLate: Bool = false) -> [String] { words(call.tick(isLate: isLate)) }
    private mutating func probed(_ member: Int, _ term: UInt64) -> [String] { words(call.probed(member, term: term)) }
    private mutating func replied(_ member: Int, _ reply: EtcdCall.Reply) -> [String] {
        words(call.replied(member, reply))
    }

    private func answer() throws -> EtcdCall.Reply { .answer(try #require(EtcdAnswer.decoding("{}".utf8))) }

    @Test mutating func aDeadMemberCostsOneTick() throws {
        let steps = [tick(), tick(), replied(2, try answer())]
        #expect(steps == [["send 1"], ["send 2"], ["succeed 2, repeated"]])
    }

    @Test mutating func aRefusedConnectionCostsNoTick() {
        let steps = [tick(), replied(1, .unsent("no")), replied(2, .unsent("no")), replied(0, .unsent("never"))]
        #expect(steps == [["send 1"], ["send 2"], ["send 0"], ["etcd does not answer (a:1: never; b:1: no; c:1: no)"]])
    }

    @Test mutating func onlyAnElectionRepeatsARequest() {
        let start = [tick(), tick(), tick(), tick()]
        #expect(start == [["send 1"], ["send 2"], ["send 0"], ["probe 0", "probe 1", "probe 2"]])
        let steps = [probed(0, 7), tick(), probed(0, 8), tick(), probed(0, 8)]
        #expect(steps == [[], ["probe 0"], ["send 0"], ["probe 0"], []])
    }

    @Test mutating func anInterruptedRequestIsRepeatedUntilTheTimeIsOver() {
        _ = [tick(), replied(1, .unsent("no")), replied(2, .unsent("no"))]
        let steps = [replied(0, .interrupted("leader changed")), tick(), probed(0, 7)]
        #expect(steps == [[], ["probe 0", "probe 1", "probe 2"], ["send 0"]])
        let end = [replied(0, .interrupted("no leader")), tick(isLate: true)]
        #expect(end == [[], ["etcd does not answer (a:1: no leader; b:1: no; c:1: no), in doubt"]])
    }
}
