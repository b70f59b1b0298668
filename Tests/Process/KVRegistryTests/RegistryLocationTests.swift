import Foundation
import KVMetadata
import KVRegistry
import KVRegistryBackends
import KVShardMap
import Testing

/// Servers of one machine, each with a map file.
struct RegistryLocationTests {
    private let folder = TemporaryFolder()
    private let location: RegistryLocation

    init() throws {
        location = try RegistryLocation(root: folder.path + "/state")
        try FileManager.default.createDirectory(atPath: folder.path + "/maps", withIntermediateDirectories: true)
    }

    /// A map file here is a list of nodes.
    private func map(_ name: String, _ nodes: String = "n1 n2 n3") throws -> String {
        try folder.write(nodes, to: "maps/\(name)")
        return "\(folder.path)/maps/\(name)"
    }

    /// The process lives as long as its registry is kept.
    private func start(_ node: String, _ map: String, process: UInt64 = 1) throws -> DirectoryRegistry {
        try location.open(map: map, for: LocalServer(node: node, process: process)) { path in
            FileManager.default.contents(atPath: path).map {
                Set(String(decoding: $0, as: UTF8.self).split(separator: " ").map(String.init))
            }
        }.registry
    }

    @Test func serversOfOneFileShareARegistry() throws {
        let map = try map("map.json")
        let one = try start("n1", map)
        #expect(one.location == "\(folder.path)/state\(map)")
        #expect(try start("n2", "\(folder.path)/maps/../maps/map.json").location == one.location)
        #expect(try start("n1", self.map("other.json", "a b")).location != one.location)
    }

    @Test func filesOfOneClusterShareARegistry() throws {
        let nodes = try (1...3).map { try start("n\($0)", map("map-n\($0).json")) }
        #expect(Set(nodes.map(\.location)).count == 1)
    }

    @Test func serversMayStartAtOnce() async throws {
        let maps = try (1...5).map { try map("map-n\($0).json") }
        let locations = try await withThrowingTaskGroup { group in
            for (index, map) in maps.enumerated() {
                group.addTask { try start("n\(index + 1)", map).location }
            }
            return try await group.reduce(into: Set()) { $0.insert($1) }
        }
        #expect(locations.count == 1)
    }

    @Test func aPathKeepsItsRegistry() throws {
        let (first, second) = (try map("map-n1.json"), try map("map-n2.json"))
        let location = try start("n1", first).location
        #expect(try start("n2", second).location == location)
        _ = try map("map-n2.json", "n1 n2 n3 n4")
        #expect(try start("n4", second).location == location)
    }

    @Test func aSecondClusterInTheFolderHasItsOwn() throws {
        let one = try start("n1", map("a.json"))
        let two = try start("n1", map("b.json"))
        #expect(two.location != one.location)
        // A cluster that nobody knows to live is none to join.
        #expect(try start("n2", map("c.json", "n1 n2")).location != one.location)
    }

    @Test func aLinkThatIsSwappedKeepsItsRegistry() throws {
        let (old, new, link) = (
            try map("old.json"), try map("new.json", "n1 n2 n3 n4"), "\(folder.path)/maps/current.json"
        )
        try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: old)
        let location = try start("n1", link).location
        #expect(try start("n2", old).location == location)
        try FileManager.default.removeItem(atPath: link)
        try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: new)
        #expect(try start("n3", link).location == location)
        #expect(try start("n4", new).location == location)
    }

    @Test func aMissingMapIsNamed() {
        let error = #expect(throws: RegistryError.self) { try start("n1", "/nowhere/map.json") }
        #expect(error?.message.hasPrefix("cannot find the shard map file /nowhere/map.json: No such file") == true)
    }

    @Test(arguments: [false, true]) func aRegistryThatDataMayNeedIsArchived(isReadable: Bool) async throws {
        let orphan = try DirectoryRegistry(path: "\(location.root)\(folder.path)/gone/a.json")
        let identity = ClusterIdentity(name: "old", shardCount: 1, secret: "00")
        let node = NodeRegistration(address: NodeAddress(host: "127.0.0.1", port: 1), process: 1, disk: 1)
        try await orphan.put("cluster", isReadable ? String(decoding: identity.json, as: UTF8.self) : "?")
        try await orphan.put("node/n1", String(decoding: node.json, as: UTF8.self))
        location.removeUnused(now: time(nil) + 25 * 60 * 60)
        #expect(folder.names("state/.clusters").map { $0.hasPrefix(isReadable ? "old" : "unreadable") } == [true])
    }

    @Test func whatNobodyCanFindAgainIsRemoved() async throws {
        for name in ["gone", "kept", "lives"] {
            try FileManager.default.createDirectory(
                atPath: "\(folder.path)/maps/\(name)",
                withIntermediateDirectories: true
            )
        }
        let (gone, kept, lives) = (try map("gone/a.json"), try map("kept/a.json"), try map("lives/a.json"))
        let living = try start("n1", lives)
        for map in [gone, kept] { try await DirectoryRegistry(path: location.root + map).put("a", "1") }
        for name in ["gone", "lives"] { try FileManager.default.removeItem(atPath: "\(folder.path)/maps/\(name)") }
        let maps = "state\(folder.path)/maps"
        location.removeUnused()
        #expect(folder.names(maps) == ["gone", "kept", "lives"])
        location.removeUnused(now: time(nil) + 25 * 60 * 60)
        #expect(folder.names(maps) == ["kept", "lives"])
        try await living.put("a", "1")
    }
}
