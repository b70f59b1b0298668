import Foundation
import KVCore
import KVWire
import Synchronization
import TestCluster
import Testing

extension ProcessTests {
    /// `shardkv backup` and `shardkv restore`.
    @Suite(.serialized)
    struct BackupTests {
        private func fill(_ cluster: Cluster) async throws -> Cluster {
            let commands = (0..<200).map { "set key\($0) value\($0)" }
            _ = try await cluster.shell(
                commands + ["set gone value", "delete gone", "set long value 3600000", "set key0 newest"]
            )
            return cluster
        }

        private func expectAll(_ cluster: Cluster) async throws {
            let values = try await cluster.shell((0..<200).map { "get key\($0)" } + ["get gone"])
            #expect(values == ["newest"] + (1..<200).map { "value\($0)" } + ["(nil)"])
            let long = try await cluster.get("long", "--show-ttl")
            #expect(long.text == "value" && long.errors.contains(/ttl \d/), "\(long.errors)")
        }

        @Test func aBackupFillsAClusterOfAnotherShape() async throws {
            let source = try await fill(.own())
            let backup = source.directory.appendingPathComponent("backup").path
            let made = try await source.run("backup", backup)
            #expect(made.exitCode == 0 && made.text == "201 records in \(backup)\n", "\(made)")
            let again = try await source.run("backup", backup)
            #expect(again.exitCode == 2 && again.errors.contains("not empty"), "\(again)")
            let check = try await shardkv("log", "check", backup)
            #expect(check.exitCode == 0 && check.text.contains("intact"), "\(check)")

            let target = try await Cluster.own(.nodes(2), .shards(5))
            let restored = try await target.run("restore", backup)
            #expect(restored.exitCode == 0 && restored.text == "201 records restored\n", "\(restored)")
            try await expectAll(target)

            // What was deleted by mistake comes back, what is there can stay.
            _ = try await target.shell(["delete key1", "set key2 other"])
            let absent = try await target.run("restore", backup, "--if-absent")
            #expect(absent.exitCode == 0, "\(absent)")
            #expect(try await target.shell(["get key1", "get key2"]) == ["value1", "other"])
        }

        /// With such a clock the command would refuse the certificates.
        @Test func expiryTimesIgnoreTheClockOfTheCommandsHost() async throws {
            let cluster = try await Cluster.own(.noTLS)
            _ = try await cluster.shell(["set session value 1800000"])
            let backup = cluster.directory.appendingPathComponent("backup").path
            for (command, error) in [("backup", -7_200_000), ("restore", 7_200_000)] {
                let library = try await cluster.clockLibrary(aheadMilliseconds: error)
                let words = [command, backup, "--url", cluster.url]
                let ended = try await RunningProcess(words, environment: ["LD_PRELOAD": library]).finish()
                #expect(ended.text.hasPrefix("1 records"), "\(ended)")
            }
        }

        /// A fencing token from before the restore must not win against one from after it.
        @Test func versionsGrowAcrossARestore() async throws {
            func setVersion(of key: String, in cluster: Cluster) throws -> Version {
                let set = SetRequest(key: Array(key.utf8), value: [1], withVersion: true)
                return try RawConnection.toServer(at: cluster.port("n1")).call([set])[0].version
            }
            let source = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            let clock = try await source.clockLibrary(aheadMilliseconds: 3_600_000)
            try source.start("n1", by: ["/usr/bin/env", "LD_PRELOAD=\(clock)"])
            try await source.waitReady()
            let old = try setVersion(of: "lock", in: source)
            let backup = source.directory.appendingPathComponent("backup").path
            try #require(try await source.run("backup", backup).exitCode == 0)

            let target = try await Cluster.own(.nodes(1), .shards(3), .noTLS)
            try #require(try setVersion(of: "other", in: target) < old)
            try #require(try await target.run("restore", backup).exitCode == 0)
            for key in ["lock"] + (0..<20).map({ "key\($0)" }) { #expect(try setVersion(of: key, in: target) > old) }
        }

        @Test func dataDirectoriesOfStoppedNodesAreBackupsToo() async throws {
            let source = try await fill(.own())
            let directories = source.nodes.map { source.dataPath($0) }
            let target = try await Cluster.own()
            let arguments = ["restore"] + directories
            let running = try await target.command(arguments).finish()
            #expect(running.exitCode == 2 && running.errors.contains("another process is using it"), "\(running)")
            try await source.stopAll(SIGTERM)
            #expect(mkdir(directories[0] + "/lost+found", 0o700) == 0)
            let restored = try await target.command(arguments).finish()
            #expect(restored.exitCode == 0, "\(restored)")
            try await expectAll(target)
        }

        @Test func aBackupThatFailedIsNoBackup() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], [2]]))
            let backup = cluster.directory.appendingPathComponent("backup").path
            #expect(try await cluster.run("backup", backup, "--node", "n1").exitCode == 2)
            #expect(try await shardkv("log", "check", backup).errors.contains("not finished"))
            let refused = try await cluster.run("restore", backup)
            #expect(refused.exitCode == 2 && refused.errors.contains("--allow-damage"), "\(refused)")
            #expect(try await cluster.run("restore", backup, "--allow-damage").exitCode == 0)

            // A second run replaces it, but no file of others.
            try Data().write(to: URL(filePath: backup + "/notes"))
            #expect(try await cluster.run("backup", backup).errors.contains("not empty"))
            #expect(unlink(backup + "/notes") == 0)
            #expect(try await cluster.run("backup", backup).exitCode == 0)
            #expect(try await shardkv("log", "check", backup).exitCode == 0)
        }

        /// The source has no hash tags, and the target has.
        @Test func bothWaitThroughAPauseAndAFailover() async throws {
            let source = try await fill(.own(.mapFile([[1, 2], [2, 3], [3, 1]])))
            let backup = source.directory.appendingPathComponent("volume").path
            try FileManager.default.createDirectory(atPath: backup + "/lost+found", withIntermediateDirectories: true)
            let target = try await Cluster.own(.mapFile([[1, 2], [2, 1]]), .hashTags)
            #expect(try await source.shell((0..<8).map { "set {user}\($0) v" }).allSatisfy { $0 == "OK" })

            for server in source.servers.values { server.signal(SIGSTOP) }
            target.server("n1").signal(SIGKILL)
            let backingUp = try source.command(["backup", backup, "--timeout", "500ms"])
            try await eventually("backup tells why it waits") { backingUp.errors.contains("0 records, 0 B, waiting: ") }
            for server in source.servers.values { server.signal(SIGCONT) }
            #expect(try await backingUp.finish().text == "209 records in \(backup)\n")

            target.server("n2").signal(SIGSTOP)
            let restore = ["restore", backup, "--timeout", "300ms"]
            let impatient = try await target.command(restore + ["--give-up-after", "1s"]).finish()
            #expect(impatient.exitCode == 2 && impatient.errors.contains("no progress for 1 s"), "\(impatient)")
            let restoring = try target.command(restore)
            try await Task.sleep(for: .seconds(1))
            target.server("n2").signal(SIGCONT)
            let restored = try await restoring.finish()
            #expect(restored.text == "209 records restored\n", "\(restored)")
            try await expectAll(target)
            #expect(try await target.shell((0..<8).map { "get {user}\($0)" }).allSatisfy { $0 == "v" })
        }

        /// All values at once would take four times their timeout, and so would each repetition.
        @Test func aRestoreFitsASlowLink() async throws {
            let cluster = try await Cluster.own(.nodes(1), .shards(1), .links)
            let value = String(repeating: "v", count: 50_000)
            _ = try await cluster.shell((0..<40).map { "set key\($0) \(value)" })
            let backup = cluster.directory.appendingPathComponent("backup").path
            try #require(try await cluster.run("backup", backup).exitCode == 0)
            try #require(cluster.links["n1"]).state.withLock { state in
                state.alter = { bytes in
                    usleep(UInt32(2 * bytes.count))
                    return bytes
                }
            }
            let restored = try await cluster.run("restore", backup, "--timeout", "1s")
            #expect(restored.text == "40 records restored\n", "\(restored)")
        }
    }
}
