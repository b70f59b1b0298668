import KVCore
import KVMetadata
import KVRegistry
import KVShardMap
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// The numbers of views keep versions growing (docs/internals/replication.md, "Versions").
@Suite struct ViewNumberTests {
    /// The beginning of 2026, in milliseconds since 1970.
    private let newYear: UInt64 = 1_767_225_600_000

    private func view(of server: Server) -> UInt64 { server.node.replicas.withReplica(1) { $0.view } }

    @Test func aPrimaryThatHasUsedAQuarterOfTheCountGetsANewView() throws {
        let server = Server(shardCount: 1)
        func write() throws -> Version {
            _ = try server.call(SetRequest(key: [1], value: [1]))
            return server.record([1])?.version ?? Version.none
        }
        func keepHouse() {
            server.now += RetentionHistory.period
            server.node.runHousekeeping()
        }
        let first = view(of: server)
        let quarter = Version.maxCount / 4
        server.node.replicas.withReplica(1) { $0.tail.skip(to: Version(view: first, count: quarter - 1)) }
        let atQuarter = try write()
        keepHouse()
        #expect(atQuarter == Version(view: first, count: quarter) && view(of: server) == first)

        _ = try write()
        keepHouse()
        let next = try write()
        #expect(next == Version(view: first + 1, count: 2), "it follows the new view's no-op entry")
        keepHouse()
        #expect(view(of: server) == first + 1, "one new view is enough")
    }

    @Test func aShardsFirstViewFollowsTheClock() {
        let server = Server(shardCount: 1, owned: [])
        server.now = MonotonicTime(milliseconds: newYear + 86_400_999)
        server.world.publish(Server.map(1, owned: [1]))
        server.node.registryChanged(server.world.entries)
        #expect(view(of: server) == 16 * 86_400 + 15)
    }

    @Test func allSlicesOfAChangeOfManyViewsAreInForceWhenItReturns() throws {
        let server = Server(shardCount: 2 * SliceSizes().views + 1)
        let changes = try server.world.entries.filter { $0.key.hasPrefix("shard/") }.map { entry in
            var view = try ShardView(json: entry.value)
            view.number = 77
            return RegistryChange(key: entry.key, expected: entry.revision, value: view.json)
        }
        server.world.write(changes)
        server.node.registryChanged(server.world.entries)
        #expect((1...server.node.shardCount).allSatisfy { server.node.members(of: $0).view == 77 })
    }

    /// Requests use 0 and 1 for "no view", and a version has 36 bits for the number.
    @Test func aWrongClockGivesAUsableFirstNumber() {
        let early: [UInt64] = [0, newYear - 1000, newYear, newYear + 125]
        for wall in early { #expect(ShardView.leastNumber(wallMilliseconds: wall) == 2) }
        let half: UInt64 = 1 << 35
        let late: [UInt64] = [newYear + (half / 16 + 1) * 1000, UInt64.max]
        for wall in late { #expect(ShardView.leastNumber(wallMilliseconds: wall) == half) }
    }
}
