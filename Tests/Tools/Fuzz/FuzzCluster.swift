internal import Foundation
internal import Fuzzing
internal import KVMetadata
internal import KVRegistry
internal import KVRegistryBackends
internal import KVShardMap
internal import KVWire
internal import Synchronization
internal import TestCluster

/// Three servers with eight shards, two replicas each, and some values of an honest client.
final class FuzzCluster: Sendable {
    static let nodes = ["n1", "n2", "n3"]
    private static let shardCount = 8
    /// The buffers and threads of secured servers reach their size only after so long. A shorter tenth allows more.
    private static let warmUpSeconds = 300.0

    let ports: [Int]
    let servers: [RunningProcess]
    private let seed: UInt64
    private let directory: URL
    private let heapFiles: [String]
    private let isSanitized: Bool
    /// What makes a connection one of another server.
    private let identity: ClusterIdentity
    /// The honest client's.
    private let token: AccessToken?

    /// - Parameter security: TLS, tokens, tight limits and all ports, or nil for none of them.
    init(_ binary: FuzzBinary, seed: UInt64, security: FuzzSecurity? = nil) async throws {
        self.seed = seed
        isSanitized = binary.isSanitized
        token = security?.writer
        let directory = FileManager.default.temporaryDirectory.appending(path: "shardkv-fuzz-\(UUID().uuidString)")
        self.directory = directory
        // `FuzzSecurity` has certificates and tokens of its own, because it replaces them during the run.
        let shards = (1...Self.shardCount).map { [$0 % 3 + 1, ($0 + 1) % 3 + 1] }
        var options = Cluster.Options()
        options.isSecure = false
        options.nodeCount = Self.nodes.count
        options.placement = .mapFile(shards)
        options.registry = .directory
        options.hasHashTags = true
        options.hasDisks = security != nil
        options.ports = security?.ports.map(\.native)
        options.serverOptions = ["--max-memory", "512MiB"]
        options.binary = binary.path
        options.directory = directory
        let cluster = try Cluster(options)
        ports = cluster.nodes.map(cluster.port)
        // The first server would write the same.
        identity = ClusterIdentity(name: "fuzz \(seed)", shardCount: Self.shardCount, hashTags: true, secret: "\(seed)")
        let registry = try openRegistry(cluster.registry!)
        _ = try await registry.replace([RegistryChange(key: "cluster", expected: 0, value: identity.json)])
        let library = try await Binary.library(from: Repository.file("Tests/Tools/FuzzPreload/heap.c"), in: directory)
        let heapFiles = Self.nodes.map { directory.appending(path: "\($0).heap").path }
        self.heapFiles = heapFiles
        servers = try Self.nodes.enumerated().map { number, node in
            try cluster.launch(
                node,
                options: security?.options(of: number) ?? [],
                environment: ["LD_PRELOAD": library, "FUZZ_HEAP": heapFiles[number]]
            )
        }
        try fill()
    }

    /// Stores the honest client's values, once the shards are served.
    private func fill() throws {
        for _ in 0..<600 {
            if missing(storing: true).isEmpty { return }
            Thread.sleep(forTimeInterval: 0.1)
        }
        throw FuzzError("the servers are not ready after a minute; see \(directory.path)")
    }

    /// Returns the values of the honest client that no server returns, or with `storing` stores, with the reasons.
    private func missing(storing: Bool) -> [HonestValue: [String]] {
        var missing = Dictionary(uniqueKeysWithValues: HonestValue.all.map { ($0, [String]()) })
        for (node, port) in zip(Self.nodes, ports) {
            let connection = Result { try FuzzConnection(port, token: token) }
            for value in missing.keys {
                do {
                    let answer = try connection.get().call(storing ? .set : .get, storing ? value.set : value.get)
                    if let error = answer.error { throw FuzzError(error.message) }
                    guard storing || value.isIn(answer.payload) else { throw FuzzError("the value is gone") }
                    missing[value] = nil
                } catch {
                    missing[value]?.append("\(node): \(error)")
                }
            }
        }
        return missing
    }

    /// Sends requests to these methods from two threads, as a client or as another server.
    func attack(_ methods: [Method], asServer: Bool, until end: Date) -> FuzzWork {
        work(until: end) { self.attack(methods, asServer: asServer, until: end, fuzzer: $0) }
    }

    /// Runs a job on two threads, each with a fuzzer of its own, and watches the servers' memory meanwhile.
    func work(until end: Date, _ job: @escaping @Sendable (RequestFuzzer) -> FuzzTally) -> FuzzWork {
        let begin = Date()
        let knowledge = RequestFuzzer.ClusterState(shardCount: Self.shardCount, nodes: Self.nodes, now: 0, epoch: 1)
        let fuzzers = (0..<2).map { RequestFuzzer(seed: seed &* 31 &+ $0, knowledge: knowledge) }
        return FuzzWork(fuzzers.map { fuzzer in { job(fuzzer) } } + [{ self.watch(from: begin, until: end) }])
    }

    private func attack(_ methods: [Method], asServer: Bool, until end: Date, fuzzer: RequestFuzzer) -> FuzzTally {
        var (tally, fuzzer) = (FuzzTally(), fuzzer)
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
                    tally.answers[answer.status?.name ?? "?", default: 0] += 1
                    fuzzer.hear(answer.payload)
                }
                if answers.count < count { tally.faults = ["a request got no answer"] }
            }
        }
        return tally
    }

    /// Compares the second tenth of the time with the last.
    private func watch(from begin: Date, until end: Date) -> FuzzTally {
        let tenth = end.timeIntervalSince(begin) / 10
        func memory(inTenth number: Double) -> FuzzMemory {
            Thread.sleep(until: begin + (number - 1) * tenth)
            return FuzzMemory.least(of: servers, heapFiles: heapFiles, until: begin + number * tenth)
        }
        let (early, late) = (memory(inTenth: 2), memory(inTenth: 10))
        let isCold = token != nil && tenth < Self.warmUpSeconds
        return FuzzTally(
            faults: late.faults(since: early, isCold: isCold, isSanitized: isSanitized),
            memory: (early, late)
        )
    }

    /// What has become of the servers and of the honest client's values.
    func inspect() -> FuzzTally {
        var tally = FuzzTally()
        if !servers.allSatisfy(\.isRunning) { tally.faults.append("a server ended") }
        let lost = missing(storing: false)
        if let reasons = lost.values.first?.joined(separator: "; ") {
            tally.faults.append("\(lost.count) of \(HonestValue.all.count) values cannot be read (\(reasons))")
        }
        return tally
    }

    /// Ends the servers. Their logs stay if one has ended by itself.
    func end() {
        let haveSurvived = servers.allSatisfy(\.isRunning)
        for server in servers { server.end() }
        guard haveSurvived else { return print("the servers' logs are in \(directory.path)") }
        try? FileManager.default.removeItem(at: directory)
    }
}

/// The shardkv that is tested.
struct FuzzBinary {
    let path: String
    /// It was built with AddressSanitizer.
    let isSanitized: Bool
}

/// A value that no attack may change, and that only a client with the permission may see.
struct HonestValue: Hashable {
    static let all = (0..<200).map { HonestValue(number: $0) }
    /// How each of the values begins.
    static let mark = Array("the secret of ".utf8)

    let number: Int

    private var key: [UInt8] { Array("honest \(number)".utf8) }
    /// Some are large, so that unread answers fill a connection.
    var isSmall: Bool { !number.isMultiple(of: 50) }
    private var value: [UInt8] { Self.mark + key + [UInt8](repeating: 0x2E, count: isSmall ? 0 : 100_000) }

    var get: [UInt8] { GetRequest(key: key).encoded() }
    var set: [UInt8] { SetRequest(key: key, value: value).encoded() }
    var delete: [UInt8] { DeleteRequest(key: key).encoded() }

    func isIn(_ getResponse: [UInt8]) -> Bool { (try? GetResponse(decoding: getResponse))?.value == value }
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
