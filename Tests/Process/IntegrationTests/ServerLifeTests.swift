import ClusterFixtures
import Foundation
import ShardKV
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// How a server starts, refuses to start, and ends.
    @Suite(.serialized)
    struct ServerLifeTests {
        @Test(.slow) func drainsAndExitsZeroOnTerm() async throws {
            let cluster = try await Cluster.own()
            cluster.server("n1").signal(SIGTERM)
            let ended = try await cluster.server("n1").finish()
            #expect(ended.exitCode == 0, "\(ended.errors)")
            // The other replicas go on answering.
            #expect(try await cluster.get("k").exitCode == 1)
        }

        @Test(.slow) func refusesToStartWithOneClearLine() async throws {
            let cluster = try await Cluster.own(.mapFile([[1]]), .noTLS)

            func start(_ node: String, map: String) async throws -> Finished {
                try await shardkv("server", "--shardmap", map, "--node", node, environment: cluster.environment)
            }
            let twice = try await start("n1", map: cluster.mapPath)
            #expect(twice.exitCode != 0 && twice.errors.contains("n1 is already running"), "\(twice.errors)")
            let other = cluster.directory.appendingPathComponent("other.json").path
            let text = cluster.mapText([[1]]).replacingOccurrences(of: "\"n1\"", with: "\"a\"")
            try Data(text.utf8).write(to: URL(fileURLWithPath: other))
            let taken = try await start("a", map: other)
            #expect(taken.exitCode != 0 && taken.errors.contains("\(cluster.port("n1"))"), "\(taken.errors)")
            #expect(taken.errors.contains("in use"), "\(taken.errors)")

            let unknown = try await start("n7", map: cluster.mapPath)
            #expect(unknown.exitCode != 0 && unknown.errors.contains("n7"), "\(unknown.errors)")

            let bad = cluster.directory.appendingPathComponent("bad.json").path
            for text in ["", "{}", "null", #"{"numShards": 2, "nodes": {}, "shards": {"9": ["n1"]}}"#] {
                try Data(text.utf8).write(to: URL(fileURLWithPath: bad))
                let result = try await start("n1", map: bad)
                #expect(result.exitCode != 0 && result.errors.contains("bad.json"), "\(text): \(result.errors)")
            }
            let missing = try await start("n1", map: "/nonexistent.json")
            #expect(missing.exitCode != 0 && missing.errors.contains("/nonexistent.json"))
        }

        @Test func listensOnItsAddressOnly() async throws {
            let cluster = try await Cluster.shared()
            #expect(canConnect("127.0.0.1", cluster.port("n1")))
            #expect(!canConnect("127.0.0.2", cluster.port("n1")))
        }

        /// No certificate is for localhost.
        @Test(.slow) func hostNamesAndListenOverride() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            let port = cluster.port("n1")
            let text = cluster.mapText([[1]]).replacingOccurrences(of: "127.0.0.1", with: "localhost")
            try Data(text.utf8).write(to: URL(fileURLWithPath: cluster.mapPath))
            try cluster.start("n1")
            try await cluster.waitReady()
            #expect(try await cluster.set("k", "v").exitCode == 0)
            #expect(canConnect("127.0.0.1", port))
        }

        @Test(.slow) func restartCopiesBeforeItServes() async throws {
            let cluster = try await Cluster.own(.noDisks)
            try await cluster.fill((0..<200).map { "set key\($0) value\($0)" })
            cluster.server("n1").signal(SIGKILL)
            _ = try await cluster.server("n1").finish()
            try cluster.start("n1")
            try await cluster.waitReady()
            let lines = try await cluster.shell((0..<200).map { "get key\($0)" }, "--node", "n1")
            #expect(lines == (0..<200).map { "value\($0)" })
        }

        @Test(.slow) func memoryLimitRefusesSetsOnly() async throws {
            let cluster = try await Cluster.own(.nodes(1), .shards(1), .serverOptions(["--max-memory", "8MiB"]))
            let value = String(repeating: "x", count: 100_000)
            let lines = try await cluster.shell((0..<200).map { "set key\($0) \(value)" })
            #expect(lines.first == "OK")
            let refused = lines.count { $0.hasPrefix("ERROR RESOURCE_EXHAUSTED") }
            #expect(refused > 50 && refused < 200, "\(refused) of 200 refused")
            #expect(lines.allSatisfy { $0 == "OK" || $0.hasPrefix("ERROR RESOURCE_EXHAUSTED") })
            // Reading, deleting, and then setting again all work.
            let stored = lines.firstIndex(of: "OK")!
            #expect(try await cluster.shell(["get key\(stored)"]) == [value])
            let freed = try await cluster.shell((0..<200).map { "delete key\($0)" } + ["set again v", "get again"])
            #expect(freed.suffix(2) == ["OK", "v"])
            #expect(freed.dropLast(2).allSatisfy { $0 == "OK" })
        }

        @Test(.slow) func expiredValuesGiveTheirMemoryBack() async throws {
            let cluster = try await Cluster.own(.nodes(1), .noDisks)
            let client = try cluster.client()
            let value = [UInt8](repeating: 1, count: 1 << 20)
            let before = residentBytes(cluster.server("n1").identifier)
            for key in 0..<100 { try await client.set("key\(key)", value, ttl: .seconds(15), timeout: .seconds(30)) }
            await client.close()
            let full = residentBytes(cluster.server("n1").identifier)
            #expect(full - before > 90 << 20)
            try await eventually("80 % of the memory is back") {
                residentBytes(cluster.server("n1").identifier) - before < (full - before) / 5
            }
        }

        /// R12: it would begin a second, empty cluster beside the running one, or act on old views.
        @Test(.slow, arguments: [false, true]) func aRegistryThatLostWritesStartsNoServer(hasBackup: Bool) async throws
        {
            let cluster = try await Cluster.unstarted(.mapFile([[1, 2]]), .noDisks)
            let (files, path) = (FileManager.default, cluster.directory.path + "/registry")
            for node in cluster.nodes { try cluster.start(node, options: ["--registry", path]) }
            try await cluster.waitReady()
            try files.copyItem(atPath: path, toPath: path + ".old")
            cluster.server("n2").signal(SIGTERM)
            _ = try await cluster.server("n2").finish()
            #expect(try await cluster.set("k", "v").exitCode == 0)

            try files.moveItem(atPath: path, toPath: path + ".new")
            if hasBackup { try files.moveItem(atPath: path + ".old", toPath: path) }
            try cluster.start("n2", options: ["--registry", path])
            let refused = try await cluster.server("n2").finish()
            #expect(refused.exitCode != 0 && refused.errors.contains("has lost writes"), "\(refused)")

            try files.removeItem(atPath: path)
            try files.moveItem(atPath: path + ".new", toPath: path)
            try cluster.start("n2", options: ["--registry", path])
            try await cluster.waitReady()
            #expect(try await cluster.get("k", "--node", "n2").text == "v")
        }

        /// A copy of the registry has no locks, as on another machine.
        @Test(.slow) func aSecondProcessOfARunningNodeDoesNotStart() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noDisks)
            let path = cluster.directory.path + "/registry"
            try cluster.start("n1", options: ["--registry", path])
            try await cluster.waitReady()
            try FileManager.default.copyItem(atPath: path, toPath: path + ".copy")
            let options = ["--registry", path + ".copy", "--listen", "127.0.0.1:\(try freePorts(1)[0])"]
            let second = try await cluster.launch("n1", options: options).finish()
            #expect(second.exitCode != 0 && second.errors.contains("n1 is already running"), "\(second)")
        }

        @Test(.slow) func aSecretFromAFileStaysOutOfTheRegistry() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1, 2]]), .noTLS)
            func option(_ secret: String) throws -> [String] {
                let file = cluster.directory.appendingPathComponent(UUID().uuidString)
                try Data("\(secret)\n".utf8).write(to: file)
                return ["--cluster-secret-file", file.path]
            }
            let secret = UUID().uuidString
            try cluster.start("n1", options: option(secret))
            try await eventually("n1 listens") { cluster.logs.contains("listening") }
            for (options, advice) in try [
                ([], "add --cluster-secret-file"), (option(secret + "x"), "another secret"), (option("x"), "too short"),
            ] {
                try cluster.start("n2", options: options)
                let refused = try await cluster.server("n2").finish()
                #expect(refused.exitCode != 0 && refused.errors.contains(advice), "\(refused)")
            }
            try cluster.start("n2", options: option(secret))
            try await cluster.waitReady()
            let grep = try RunningProcess(["-r", secret, cluster.directory.path + "/shardkv"], executable: "/bin/grep")
            #expect(try await grep.finish().exitCode == 1)
        }
    }
}

/// Resident memory of a process. One that has ended fails the test: it would keep within every limit.
func residentBytes(_ process: pid_t) -> Int {
    let status = (try? String(contentsOfFile: "/proc/\(process)/status", encoding: .utf8)) ?? ""
    let line = status.split(separator: "\n").first { $0.hasPrefix("VmRSS:") } ?? ""
    #expect(!line.isEmpty, "process \(process) has ended")
    return (Int(line.filter(\.isNumber)) ?? 0) << 10
}

func canConnect(_ address: String, _ port: Int) -> Bool {
    guard let connection = try? RawConnection(port, at: address) else { return false }
    connection.close()
    return true
}
