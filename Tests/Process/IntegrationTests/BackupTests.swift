import ClusterFixtures
import Foundation
import KVCore
import KVWire
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// `shardkv backup` and `shardkv restore`.
    @Suite(.slow, .serialized)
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
            let absent = try await target.run("restore", backup, "--if-absent", "--yes")
            #expect(absent.exitCode == 0, "\(absent)")
            #expect(try await target.shell(["get key1", "get key2"]) == ["value1", "other"])
        }

        /// An application deletes its orders by mistake. Since the backup a user has logged out, and a code was used.
        @Test func aRestoreAsksAndBringsBackOnlyItsPrefixes() async throws {
            let cluster = try await Cluster.own()
            let keys = ["order:1", "order:2", "order:3", "invoice:1", "orders", "session:eve", "code:4711"]
            _ = try await cluster.shell(keys.map { "set \($0) old 3600000" })
            let backup = cluster.directory.appendingPathComponent("backup").path
            try #require(try await cluster.run("backup", backup).exitCode == 0)
            _ = try await cluster.shell(keys.map { "delete \($0)" } + ["set order:3 new"])
            func values() async throws -> String {
                try await cluster.shell(keys.map { "get \($0)" }).joined(separator: " ")
            }
            let restore = ["restore", backup, "--prefix", "order:", "--prefix", "invoice:"]

            let dry = try await cluster.command(restore + ["--dry-run"]).finish()
            #expect(dry.text == "4 records would be restored (3 missing, 1 overwritten)\n", "\(dry)")
            #expect(dry.errors.contains(/backup of cluster \S+, taken \d{4}-/), "\(dry)")
            let careful = try await cluster.command(restore + ["--dry-run", "--if-absent", "--json"]).finish()
            #expect(careful.text == #"{"overwritten":0,"restored":3,"skipped":1}"# + "\n", "\(careful)")
            let script = try await cluster.command(restore).finish()
            #expect(script.exitCode == 2 && script.errors.contains("add --yes"), "\(script)")
            let typo = try await cluster.run("restore", backup, "--prefix", "oder:", "--yes")
            #expect(typo.exitCode == 1 && typo.errors.contains("no key matches"), "\(typo)")

            for (answer, exitCode) in [("no", Int32(2)), ("yes", 0)] {
                #expect(try await values() == "(nil) (nil) new (nil) (nil) (nil) (nil)")
                let terminal = try Terminal(restore + ["--if-absent"], environment: cluster.clientEnvironment)
                try await terminal.shows("Type yes: ")
                #expect(terminal.text.contains("3 records would be restored"))
                try terminal.type(answer + "\n")
                #expect(try await terminal.end().exitCode == exitCode)
            }
            #expect(try await values() == "old old new old (nil) (nil) (nil)")
        }

        @Test func aSeriesKeepsItsNewestBackupsAndStatusKnowsTheLastGoodOne() async throws {
            let port = try freePorts(1)[0]
            let cluster = try await Cluster.own(.adminPorts(["n1": port]))
            try await cluster.set("k", "v")
            let series = cluster.directory.appending(path: "it's a series").path
            let copies = cluster.directory.appending(path: "copies").path
            func names(in path: String) throws -> [String] {
                try FileManager.default.contentsOfDirectory(atPath: path).sorted()
            }

            for place in ["s3://bucket/monday", "offsite:bucket/monday"] {
                let remote = try await cluster.run("backup", place)
                #expect(remote.exitCode == 2 && remote.errors.contains("--copy"), "\(remote)")
            }
            // A backup of another cluster, a stranger's folder, and the remains of an interrupted run.
            let (foreign, other) = ("2001-01-01T00-00-00Z", try await Cluster.own(.nodes(1), .shards(1)))
            try #require(try await other.run("backup", "\(series)/\(foreign)").exitCode == 0)
            try #require(try await other.run("backup", "\(series)/shardkv-unfinished").exitCode == 0)
            #expect(mkdir("\(series)/notes", 0o700) == 0 && mkdir(copies, 0o700) == 0)

            let uncopied = try await cluster.run("backup", series, "--keep", "2", "--copy", "exit 7")
            #expect(uncopied.exitCode == 2 && uncopied.errors.contains("exited with code 7"), "\(uncopied)")
            #expect(try await cluster.run("backup", series, "--keep", "2", "--stale").exitCode == 0)
            #expect(try await cluster.run("status").text.contains("last backup: none recorded\n"))
            var warnings: [Substring] = []
            for _ in 0..<2 {
                let copy = #"cp -r "$BACKUP" '\#(copies)'/"$BACKUP_NAME""#
                let made = try await cluster.run("backup", series, "--keep", "2", "--copy", copy)
                #expect(made.exitCode == 0, "\(made.errors)")
                warnings += made.errors.split(separator: "\n").filter { $0.contains("warning") }
            }
            // The backup whose copy failed has been pruned.
            #expect(warnings.map { $0.hasSuffix("which was not yet copied off site") } == [true], "\(warnings)")
            let copied = try names(in: copies)
            try #require(copied.count == 2)
            #expect(try names(in: series) == [foreign] + copied + ["notes"])
            #expect(try await cluster.run("restore", series).errors.contains("several clusters: add --at"))

            let check = try await shardkv("log", "check", "\(copies)/\(copied[1])", "--json")
            let time = try #require(check.text.firstMatch(of: /"taken_at_ms":(\d+)/)?.1, "\(check)")
            try await eventually("the status has the newest backup") {
                try await cluster.status().contains("\"last_backup_at_ms\":\(time),")
            }
            #expect(try await cluster.run("status").text.contains(/last backup: [-\d]+ [:\d]+ UTC, \d+ \w+ ago\n/))
            try await eventually("the metric has it") {
                let metrics = await http("GET /metrics", port: port) ?? ""
                return metrics.contains("\nshardkv_last_backup_timestamp_seconds \(time.dropLast(3))\n")
            }
        }

        /// With such a clock the command would refuse the certificates.
        @Test func expiryTimesIgnoreTheClockOfTheCommandsHost() async throws {
            let cluster = try await Cluster.own(.noTLS)
            _ = try await cluster.shell(["set session value 1800000"])
            let backup = cluster.directory.appendingPathComponent("backup").path
            for (command, error) in [("backup", -7_200_000), ("restore", 7_200_000)] {
                let library = try await cluster.clockLibrary(aheadMilliseconds: error)
                let words = [command, backup, "--url", cluster.url] + (command == "restore" ? ["--yes"] : [])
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
            try #require(try await target.run("restore", backup, "--yes").exitCode == 0)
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
            let restored = try await cluster.run("restore", backup, "--timeout", "1s", "--yes")
            #expect(restored.text == "40 records restored\n", "\(restored)")
        }
    }
}
