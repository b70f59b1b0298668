import KVCore
import KVServerProtocol
import KVWire
import Testing

/// Which open connection a request takes if its own does not open.
@Suite struct TrafficClassTests {
    private func detour(_ method: Method, _ open: [TrafficClass], hasDialFailed: Bool = true, busy: [TrafficClass] = [])
        -> TrafficClass.Detour?
    {
        TrafficClass(of: method, for: .unrestricted).detour(among: open, hasDialFailed: hasDialFailed) {
            !busy.contains($0)
        }
    }

    @Test func aGatherHasAnOpenConnectionWithoutPages() {
        let trafficClass = TrafficClass(of: .gather, for: .unrestricted)
        #expect(trafficClass.staysOpen && trafficClass != TrafficClass(of: .getShardContents, for: .unrestricted))
    }

    @Test(arguments: [Method.set, .gather, .getPositions, .getShardContents, .watch, .getStatus])
    func everyRequestHasAWayWhileAConnectionIsOpen(method: Method) {
        #expect(detour(method, [.heartbeats, .replication, .spare], hasDialFailed: false) == .share(.spare))
        #expect(detour(method, [.heartbeats, .replication]) == .share(.replication))
        #expect(detour(method, [.heartbeats]) == .move(.heartbeats, to: .spare))
        #expect(detour(method, [.heartbeats], hasDialFailed: false) == nil)
        #expect(detour(method, []) == nil)
    }

    @Test func heartbeatsTakeOnlyAnIdleConnectionThatIsNotTheLast() {
        #expect(detour(.heartbeat, [.spare, .replication]) == .move(.replication, to: .heartbeats))
        #expect(detour(.heartbeat, [.spare, .replication], busy: [.replication]) == .move(.spare, to: .heartbeats))
        #expect(detour(.heartbeat, [.spare, .replication], busy: [.spare, .replication]) == nil)
        #expect(detour(.heartbeat, [.spare]) == nil)
    }
}
