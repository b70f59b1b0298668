internal import ChildProcess
internal import Foundation
internal import Fuzzing
internal import KVRegistry
internal import KVSharding
internal import KVWire
internal import Synchronization

/// Three servers with eight shards, two replicas each, and some values of an honest client.
final class FuzzCluster: Sendable {
    private static let nodes = ["n1", "n2", "n3"]
    private static let shardCount = 8
    private static let honestCount = 200
    /// Beyond what the first minutes bring.
    private static let growthMax = 64 << 20

    private let seed: UInt64
    private let directory: URL
    private let ports: [Int]
    /// What makes a connection one of another server.
    private let identity: ClusterIdentity
    private let servers: [Child]

    init(binary: String, seed: UInt64) async throws {
        self.seed = seed
        directory = FileManager.default.temporaryDirectory.appendingPathComponent("shardkv-fuzz-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        ports = try FuzzConnection.freePorts(Self.nodes.count)
        let map = try ShardMap(
            numShards: Self.shardCount,
            nodes: Dictionary(
                uniqueKeysWithValues: zip(Self.nodes, ports).map { ($0, NodeAddress(host: "127.0.0.1", port: $1)) }
            ),
            members: Dictionary(
                uniqueKeysWithValues: (1...Self.shardCount).map {
                    ($0, [Self.nodes[$0 % 3], Self.nodes[($0 + 1) % 3]])
                }
            )
        )
        let mapFile = directory.appendingPathComponent("map.json")
        try Data(map.json().utf8).write(to: mapFile)
        let registryPath = directory.appendingPathComponent("registry").path
        // The first server would write the same.
        identity = ClusterIdentity(name: "fuzz \(seed)", shardCount: Self.shardCount, secret: "\(seed)")
        let registry = try openRegistry(registryPath)
        _ = try await registry.replace([RegistryChange(key: "cluster", expected: 0, value: identity.json)])
        servers = try Self.nodes.map { [directory] node in
            let options = ["--node", node, "--max-memory", "512MiB", "--registry", registryPath]
            let log = directory.appendingPathComponent("\(node).log")
            return try Child([binary, "server", "--shardmap", mapFile.path] + options, log: log)
        }
        try fill()
    }

    /// Stores the honest client's values, once the shards are served.
    private func fill() throws {
        for _ in 0..<600 {
            if missing(storing: true) == 0 { return }
            Thread.sleep(forTimeInterval: 0.1)
        }
        throw FuzzError("the servers are not ready after a minute; see \(directory.path)")
    }

    /// How many values of the honest client no server has; with `storing`, those that could not be stored.
    private func missing(storing: Bool) -> Int {
        var missing = Set((0..<Self.honestCount).map { Array("honest \($0)".utf8) })
        for port in ports {
            guard let connection = try? FuzzConnection(port) else { continue }
            for key in missing {
                let frame =
                    storing
                    ? FuzzConnection.frame(.set, 1, SetRequest(key: key, value: key).encoded())
                    : FuzzConnection.frame(.get, 1, GetRequest(key: key).encoded())
                guard let answer = connection.exchange([frame])?.first, answer.header.code & 0xFF == 0 else { continue }
                if storing || (try? GetResponse(decoding: answer.payload))?.value == key { missing.remove(key) }
            }
        }
        return missing.count
    }

    /// Sends requests to these methods from two threads, as a client or as another server.
    func attack(_ methods: [Method], asServer: Bool, until end: Date) -> FuzzWork {
        let begin = Date()
        return FuzzWork(
            (0..<2).map { thread in
                { self.attack(methods, asServer: asServer, until: end, stream: UInt64(thread)) }
            } + [{ self.watch(from: begin, until: end) }]
        )
    }

    private func attack(_ methods: [Method], asServer: Bool, until end: Date, stream: UInt64) -> FuzzTally {
        var tally = FuzzTally()
        var fuzzer = RequestFuzzer(
            seed: seed &* 31 &+ stream,
            knowledge: .init(shardCount: Self.shardCount, nodes: Self.nodes, now: 0, epoch: 1)
        )
        while Date() < end && tally.faults.isEmpty {
            fuzzer.knowledge.now = UInt64(Date().timeIntervalSince1970 * 1000)
            guard let connection = try? FuzzConnection(fuzzer.pick(ports)) else {
                tally.faults = servers.allSatisfy(\.isRunning) ? [] : ["a server ended"]
                continue
            }
            if asServer && !connection.introduce(as: fuzzer.pick(Self.nodes), of: identity) {
                tally.faults.append("a server refused a right proof")
            }
            for _ in 0..<20 {
                let count = fuzzer.pick([1, 2, 40])
                let frames = (0..<count).map { number in
                    let method = fuzzer.pick(methods)
                    return FuzzConnection.frame(method, UInt32(number), fuzzer.payload(of: method))
                }
                guard let answers = connection.exchange(frames) else {
                    tally.endedConnections += 1
                    break
                }
                for answer in answers {
                    let status = StatusCode(rawValue: UInt8(truncatingIfNeeded: answer.header.code))
                    tally.answers[status?.name ?? "?", default: 0] += 1
                    fuzzer.hear(answer.payload)
                }
                if answers.count < count { tally.faults = ["a request got no answer"] }
            }
        }
        return tally
    }

    private func watch(from begin: Date, until end: Date) -> FuzzTally {
        var tally = FuzzTally()
        let early = begin.addingTimeInterval(end.timeIntervalSince(begin) / 10)
        while Date() < end {
            Thread.sleep(forTimeInterval: 0.2)
            if Date() > early && tally.memory == nil { tally.memory = (residentBytes, 0) }
        }
        let late = residentBytes
        tally.memory?.late = late
        if late > (tally.memory?.early ?? late) + Self.growthMax { tally.faults.append("memory grew") }
        return tally
    }

    private var residentBytes: Int {
        servers.reduce(0) { sum, server in
            let path = "/proc/\(server.identifier)/statm"
            let pages = (try? String(contentsOfFile: path, encoding: .utf8))?.split(separator: " ").dropFirst().first
            return sum + (pages.flatMap { Int($0) } ?? 0) * 4096
        }
    }

    /// What has become of the servers and of the honest client's values.
    func inspect() -> FuzzTally {
        var tally = FuzzTally()
        if !servers.allSatisfy(\.isRunning) { tally.faults.append("a server ended") }
        let lost = missing(storing: false)
        if lost > 0 { tally.faults.append("\(lost) of \(Self.honestCount) values are gone") }
        return tally
    }

    func end() {
        for server in servers { server.end() }
        try? FileManager.default.removeItem(at: directory)
    }
}

/// Some jobs on threads of their own, as they block.
final class FuzzWork: Sendable {
    private let group = DispatchGroup()
    private let tally = Mutex(FuzzTally())

    init(_ jobs: [@Sendable () -> FuzzTally]) {
        for job in jobs {
            group.enter()
            Thread.detachNewThread { [self] in
                let part = job()
                tally.withLock { $0 += part }
                group.leave()
            }
        }
    }

    func wait() -> FuzzTally {
        group.wait()
        return tally.withLock { $0 }
    }
}

struct FuzzError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
