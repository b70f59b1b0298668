import KVNode
import KVShardMap
import KVStatus
import ShardKVServer
import Testing

@Suite struct FaultToleranceTests {
    private typealias Voter = FaultTolerance.Voter

    /// - Parameters:
    ///   - hosts: a letter for each of n1, n2, …; `zones` likewise.
    ///   - etcd: a host for each member, in upper case if the member is down, or nil if the registry is a directory.
    private func evaluate(
        hosts: String = "abc",
        zones: String = "",
        shards: [[Int]] = [[1, 2, 3]],
        down: [String] = [],
        etcd: String? = "abc"
    ) throws -> FaultTolerance {
        let map = try ShardMap.of(hosts: hosts.map { "\($0)" }, zones: zones.map { "\($0)" }, shards: shards)
        let members = map.shards.map { shard in (shard, map.members(of: shard).filter { !down.contains($0) }) }
        return FaultTolerance(
            map: map,
            members: Dictionary(uniqueKeysWithValues: members),
            etcd: etcd?.map { Voter(host: $0.lowercased(), isHealthy: $0.isLowercase) }
        )
    }

    private func lines(_ tolerance: FaultTolerance) -> [String] { [tolerance.summary] + tolerance.warnings.map(\.text) }

    private let nothing = "survives nothing: one more failure can cause an outage"
    private let quorum = "would cost etcd its quorum, and no shard could fail over"

    @Test func threeHostsOrZonesSurviveTheLossOfOne() throws {
        #expect(try lines(evaluate()) == ["survives the loss of any host"])
        #expect(try lines(evaluate(zones: "xyz")) == ["survives the loss of any host or any zone"])
        #expect(try lines(evaluate(zones: "xxx")) == ["survives the loss of any host, but not of its only zone"])
    }

    @Test func twoZonesAreTooFewForShardsAndForEtcd() throws {
        let found = try lines(evaluate(hosts: "abcd", zones: "xxyy", shards: [[1, 2, 3], [2, 3, 4], [1, 3]]))
        let expected: [String] = [
            "survives the loss of any host, but not of every zone",
            "the loss of zone x or y would stop writes; 2 of 3 shards are at risk: "
                + "give each shard 3 replicas, and spread the nodes over 3 zones or more",
            "the loss of zone x \(quorum): spread 3 or 5 members over 3 zones or more",
        ]
        #expect(found == expected)
    }

    @Test(arguments: [
        ("a", false), ("ab", false), ("abC", false), ("aab", false), ("abcD", false), ("abcdE", true), ("def", true),
    ])
    func etcdMustKeepItsQuorum(members: String, survives: Bool) throws {
        let tolerance = try evaluate(etcd: members)
        #expect(tolerance.survives(.host) == survives)
        #expect(tolerance.warnings.map(\.severity) == (survives ? [] : [.notice]))
    }

    @Test func aMissingReplicaIsNotBlamedOnThePlacement() throws {
        let found = try lines(evaluate(down: ["n3"]))
        #expect(found.count == 2 && found[0] == nothing)
        #expect(found[1].hasPrefix("the loss of host a or b would stop writes") && found[1].contains("may-stop"))
    }

    @Test func whatHasFailedAlreadyGetsNoWarning() throws {
        #expect(try lines(evaluate(down: ["n2", "n3"])) == [nothing])
        #expect(try lines(evaluate(etcd: "aBC")) == [nothing])
    }

    @Test func oneHostIsWarnedOnlyAboutEtcdAndItsZones() throws {
        let alone = "survives the loss of any process, but not of its only host"
        #expect(try lines(evaluate(hosts: "aaa", etcd: "aaa")) == [alone])
        #expect(try lines(evaluate(hosts: "a", shards: [[1]], etcd: nil)) == [nothing])
        #expect(try lines(evaluate(hosts: "aaa", down: ["n1"], etcd: nil)) == [nothing])
        #expect(try evaluate(hosts: "aaa", etcd: "aaA").warnings.map(\.summary) == ["the loss of one member \(quorum)"])
        #expect(try evaluate(hosts: "aaa", zones: "xyz", etcd: "aaa").warnings == [])
        #expect(try evaluate(hosts: "aaa", zones: "xxy", etcd: "aaa").warnings.map(\.shards) == [[1]])
    }

    @Test func whatIsUnknownIsNotPromised() throws {
        #expect(try !evaluate(etcd: "").survives(.host))
        #expect(try evaluate(zones: "xyz", etcd: "def").summary.hasSuffix("(the zones of etcd's members are unknown)"))
    }

    @Test func eachNodeNeedsARegistryThatTakesWrites() throws {
        let map = try ShardMap.of(hosts: ["a", "b", "c"], shards: [[1, 2, 3]])
        let voters = ["a", "b", "c"].map { Voter(host: $0, isHealthy: true, unlistedAt: $0 == "a" ? [] : ["n2"]) }
        let narrow = FaultTolerance(map: map, members: [1: map.nodeNames], etcd: voters)
        #expect(!narrow.survives(.host) && narrow.warnings.map(\.nodes) == [["n2"]])
        let full = FaultTolerance(map: map, members: [1: map.nodeNames], etcd: nil, registryWorks: false)
        #expect(lines(full) == [nothing])
    }
}
