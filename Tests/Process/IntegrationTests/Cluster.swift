import Foundation
import KVWire
import Synchronization
import Testing

/// Real servers on free loopback ports, and the shard map file that they follow. Used by one task at a time.
final class Cluster: @unchecked Sendable {
    let directory: URL
    let nodes: [String]
    private let ports: [String: Int]
    /// With links, the map names these in place of the servers' own ports.
    let links: [String: Link]
    private(set) var servers: [String: RunningProcess] = [:]
    private let options: [String]
    private let keepsData: Bool

    /// The registry that servers find without `--registry` is the cluster's own.
    var environment: [String: String] { ["XDG_STATE_HOME": directory.path] }
    var mapPath: String { directory.appendingPathComponent("map.json").path }

    /// Writes the map of `shards` (the members of shard 1, 2, …) and starts a server for each node.
    /// - Parameters:
    ///   - keepsData: each has a data directory.
    ///   - hasLinks: all others reach a node through its link.
    init(
        nodes: Int,
        shards: [[Int]],
        options: [String] = [],
        keepsData: Bool = false,
        hasLinks: Bool = false,
        starts: Bool = true
    ) throws {
        self.nodes = (1...nodes).map { "n\($0)" }
        self.options = options
        self.keepsData = keepsData
        ports = Dictionary(uniqueKeysWithValues: zip(self.nodes, try freePorts(nodes)))
        links = hasLinks ? try ports.mapValues(Link.init(to:)) : [:]
        directory = FileManager.default.temporaryDirectory.appendingPathComponent(
            "shardkv-cluster-\(UUID().uuidString)"
        )
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        try writeMap(shards)
        if starts { for node in self.nodes { try start(node) } }
    }

    deinit {
        servers.removeAll()
        try? FileManager.default.removeItem(at: directory)
    }

    /// What the servers wrote, for the message of a failed expectation.
    var logs: String { servers.sorted { $0.key < $1.key }.map { "\($0): \($1.errors)" }.joined(separator: "\n") }

    func port(_ node: String) -> Int { ports[node]! }
    func server(_ node: String) -> RunningProcess { servers[node]! }

    /// - Parameter command: runs the server: its words go before the server's.
    func start(_ node: String, map: String? = nil, options: [String] = [], by command: [String] = []) throws {
        let data = keepsData ? ["--data-dir", dataPath(node)] : []
        let listen = links.isEmpty ? [] : ["--listen", "127.0.0.1:\(port(node))"]
        let words = ["server", "--shardmap", map ?? mapPath, "--node", node] + data + listen + self.options + options
        servers[node] = try RunningProcess(
            command.isEmpty ? words : command.dropFirst() + [Binary.path] + words,
            executable: command.first ?? Binary.path,
            environment: environment
        )
    }

    func dataPath(_ node: String) -> String { directory.appendingPathComponent("data-\(node)").path }

    /// Ends all servers at once.
    func stopAll(_ signal: Int32) async throws {
        for server in servers.values { server.signal(signal) }
        for server in servers.values { _ = try await server.finish() }
    }

    /// The map of the seed's form in which shard i belongs to `shards[i - 1]`.
    func mapText(_ shards: [[Int]], nodes: [String]? = nil) -> String {
        let nodeList = (nodes ?? self.nodes).map {
            "\"\($0)\": {\"address\": \"127.0.0.1\", \"port\": \(links[$0]?.port ?? port($0))}"
        }
        let shardList = shards.enumerated().map { index, members in
            "\"\(index + 1)\": [\(members.map { "\"n\($0)\"" }.joined(separator: ", "))]"
        }
        return """
            {"numShards": \(shards.count), "nodes": {\(nodeList.joined(separator: ", "))},
             "shards": {\(shardList.joined(separator: ", "))}}
            """
    }

    func writeMap(_ shards: [[Int]], nodes: [String]? = nil, to path: String? = nil) throws {
        try Data(mapText(shards, nodes: nodes).utf8).write(to: URL(fileURLWithPath: path ?? mapPath), options: .atomic)
    }

    func waitReady(map: String? = nil) async throws {
        let result = try await shardkv("status", "--shardmap", map ?? mapPath, "--wait-ready", "60")
        try #require(result.exitCode == 0, "not ready: \(result.text) \(result.errors)\n\(logs)")
    }

    @discardableResult
    func set(_ key: String, _ value: String, _ more: String...) async throws -> Finished {
        try await RunningProcess(["set", key, value, "--shardmap", mapPath] + more).finish()
    }

    func get(_ key: String, _ more: String...) async throws -> Finished {
        try await RunningProcess(["get", key, "--shardmap", mapPath] + more).finish()
    }

    /// Runs shell commands, a line each, and returns the lines that came back. The exit code must tell of failures.
    func shell(_ commands: [String], _ more: String...) async throws -> [String] {
        let input = Array((commands.joined(separator: "\n") + "\n").utf8)
        let result = try await RunningProcess(["shell", "--shardmap", mapPath] + more, input: input).finish()
        let lines = result.text.split(separator: "\n", omittingEmptySubsequences: false).dropLast().map(String.init)
        let hasFailed = lines.contains { $0.hasPrefix("ERROR") }
        #expect(result.exitCode == (hasFailed ? 2 : 0), "\(result.errors)")
        return lines
    }

    /// The members of shard 1 as this node knows them, the primary first.
    func members(at node: String) throws -> [String] {
        try RawConnection.toServer(at: port(node)).call([GetViewRequest(shard: 1)])[0].members.map(\.node)
    }

    /// Waits until n1 is the primary of shard 1, as the map wants, and returns the members.
    func settledMembers() async throws -> [String] {
        try await waitReady()
        try await eventually("n1 is the primary") { try members(at: "n1").first == "n1" }
        try await waitReady()
        return try members(at: "n1")
    }

    /// Starts an etcd that lives as long as the result does.
    func startEtcd() async throws -> (process: RunningProcess, port: Int) {
        let ports = try freePorts(2)
        let (client, peer) = ("http://127.0.0.1:\(ports[0])", "http://127.0.0.1:\(ports[1])")
        let etcd = try RunningProcess(
            [
                "--data-dir", "\(directory.path)/etcd", "--listen-client-urls", client, "--advertise-client-urls",
                client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster",
                "default=\(peer)", "--log-level", "error",
            ],
            executable: try tool("etcd")
        )
        try await eventually("etcd listens") { canConnect("127.0.0.1", ports[0]) }
        return (etcd, ports[0])
    }

    /// A library for LD_PRELOAD that sets the wall clock of a process ahead.
    func clockLibrary(aheadMilliseconds: Int) async throws -> String {
        let (source, library) = ("\(directory.path)/clock.c", "\(directory.path)/clock.so")
        let code = """
            #define _GNU_SOURCE
            #include <sys/syscall.h>
            #include <time.h>
            #include <unistd.h>
            int clock_gettime(clockid_t clock, struct timespec *time) {
                int result = syscall(SYS_clock_gettime, clock, time);
                if (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE) return result;
                long long all = time->tv_sec * 1000000000LL + time->tv_nsec + \(aheadMilliseconds) * 1000000LL;
                *time = (struct timespec){ all / 1000000000, all % 1000000000 };
                return result;
            }
            """
        try Data(code.utf8).write(to: URL(fileURLWithPath: source))
        let ended = try await RunningProcess(["-shared", "-fPIC", "-o", library, source], executable: "cc").finish()
        try #require(ended.exitCode == 0, "\(ended.errors)")
        return library
    }

    /// What a node says when it is asked for its status, as JSON.
    func status() async throws -> String {
        try await shardkv("status", "--shardmap", mapPath, "--json").text
    }
}

/// Ports that were free a moment ago.
func freePorts(_ count: Int) throws -> [Int] {
    try (0..<count).map { _ in
        let (socket, port) = try boundSocket()
        close(socket)
        return port
    }
}

/// Ports are given in turn, and lie below those that the system gives to other programs' connections.
private let portRange = 10_000..<20_000
private let portTurn = Atomic(Int.random(in: 0..<10_000))

/// A socket at a free port of 127.0.0.1.
func boundSocket() throws -> (socket: Int32, port: Int) {
    let socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    for _ in portRange {
        let port = portRange.lowerBound + portTurn.add(1, ordering: .relaxed).newValue % portRange.count
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        address.sin_port = in_port_t(port).bigEndian
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(socket, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        if result == 0 { return (socket, port) }
    }
    defer { close(socket) }
    throw RawConnection.Failure(number: errno)
}

/// Asks again and again until `condition` holds; fails after far more questions than any healthy run takes. They are
/// counted, and not the time, because other tests may hold this one up for long.
func eventually(
    _ what: String,
    within seconds: Double = 60,
    _ condition: () async throws -> Bool
) async throws {
    for _ in 0..<Int(seconds * 50) {
        if try await condition() { return }
        try await Task.sleep(for: .milliseconds(20))
    }
    try #require(Bool(false), "\(what) did not come true")
}
