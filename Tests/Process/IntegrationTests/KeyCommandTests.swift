import ClusterFixtures
import Foundation
import ShardKV
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// The commands for counters, sessions, transactions, scans, watches and locks, as a script calls them.
    @Suite(.slow, .serialized, .timeLimit(.minutes(5)))
    struct KeyCommandTests {
        private func start(_ words: [String], _ cluster: Cluster) throws -> RunningProcess {
            let own = [words[0], "--timeout", "60s"] + words.dropFirst()
            return try RunningProcess(own, environment: cluster.clientEnvironment)
        }

        @Test func eachCommandTellsWhatHappened() async throws {
            let cluster = try await Cluster.own(.shards(4))
            let steps: [(command: String, exitCode: Int32, output: String)] = [
                ("touch s 1h", 1, ""), ("set s one --if-present", 1, ""), ("set s one --get", 0, ""),
                ("ttl s", 0, "none\n"), ("get s --touch 7d", 0, "one"), ("set s two --keep-ttl --get", 0, "one"),
                ("delete s --if-value one", 1, ""), ("delete s --get", 0, "two"), ("delete s --if-present", 1, ""),
                ("ttl s", 1, ""), ("incr n 2 --limit 3", 0, "2\n"), ("incr n 2 --limit 3", 1, ""),
                ("transact if {t}a absent then set {t}a abc and incr {t}n -5 else get {t}a", 0, "OK\n-5\n"),
                ("transact if {t}a absent then delete {t}a else get {t}a", 1, "abc\n"),
                ("transact then delete {t}a and incr {t}n -1 limit -5", 1, ""),
                ("transact then set a 1 and set b 2", 2, ""), ("keys {t}a --sizes", 0, "3\t{t}a\n"),
                ("watch {t}a --existing --count 1", 0, "set {t}a abc\n"), ("delete --prefix {t}", 2, ""),
                ("get {t}n", 0, "-5"), ("delete --prefix {t} --yes", 0, ""), ("keys", 0, "n\n"),
                ("keys --prefix n", 0, "n\n"), ("keys --prefix x", 0, ""), ("touch n --ttl 10m", 0, ""),
                ("touch n --ttl none", 0, ""), ("touch n 1m --slack 6s", 0, ""), ("ttl n", 0, "none\n"),
                ("get n --touch 1m --slack 6s --json", 64, ""),
            ]
            for step in steps {
                let result = try await start(step.command.split(separator: " ").map(String.init), cluster).finish()
                #expect(
                    result.exitCode == step.exitCode && result.text == step.output,
                    "\(step.command): \(result.errors)"
                )
            }
            let lines = [
                ("incr n limit 2", "(refused)"), ("gettouch n none", "2"), ("gettouch n 1m slack 6s", "2"),
                ("ttl n", "none"), ("touch x 1s", "(nil)"),
                ("transact if n value 2 then getset n 3 and incr n", "then 2 4"), ("add m 1", "OK"), ("keys", "m n"),
                ("getdelete n", "4"), ("delete n if present", "(refused)"),
            ]
            #expect(try await cluster.shell(lines.map(\.0), "--timeout", "60s") == lines.map(\.1))
            let turns = ["lock door ann 60s", "delete door if value ann", "lock door bob 60s", "get door"]
            let replies = try await cluster.shell(turns, "--timeout", "60s")
            try #require(replies.count == 4 && replies[3] == "bob")
            #expect(try #require(UInt64(replies[0])) < #require(UInt64(replies[2])))
        }

        @Test func jsonHasAnyBytesAndVersionsAsStrings() async throws {
            let cluster = try await Cluster.own(.shards(1))
            // Only `shardmap show` reads this file.
            try cluster.writeMap([[1]])
            _ = try await cluster.command(["set", "a", "-"], input: [0xff]).finish()
            let backup = cluster.directory.appending(path: "backup").path
            let steps: [(command: String, exitCode: Int32, part: String)] = [
                ("get a", 0, #"{"found":true,"key":"a","value_base64":"/w==","version":""#),
                ("get b", 1, #"{"found":false,"key":"b"}"#), ("set a 1 --if-absent", 1, #""refused":true"#),
                ("set a 1", 0, #"{"key":"a","refused":false,"version":""#), ("incr a", 0, #""counter":"2""#),
                ("keys", 0, #"{"key":"a","value_bytes":1}"#), ("contents 1", 0, #"{"key":"a","value":"2"}"#),
                ("watch a --existing --count 1", 0, #"{"event":"set","key":"a","value":"2","version":""#),
                ("explain a", 0, #""record":{"found":true,"version":""#), ("touch a 1h", 0, #""found":true"#),
                ("ttl a", 0, #""ttl_ms":3"#), ("transact if a absent then delete a else get a", 1, #""value":"2""#),
                ("transact then incr a 1 limit 2", 1, #"{"refused_step":{"branch":"then","counter":"2","index":0}}"#),
                ("backup \(backup)", 0, #"{"records":1}"#), ("log check \(backup)", 0, #""faults":[]"#),
                ("delete a --get", 0, #""value":"2""#), ("restore \(backup)", 0, #"{"restored":1,"skipped":0}"#),
                ("delete --all --yes", 0, #"{"deleted":1}"#), ("shardmap check /dev/null", 2, #""valid":false"#),
                ("shardmap show \(cluster.mapPath)", 0, #""shards":[["n1"]]"#),
            ]
            for step in steps {
                let words = step.command.split(separator: " ").map(String.init) + ["--json"]
                let isOffline = ["log", "shardmap"].contains(words[0])
                let result = try await (isOffline ? RunningProcess(words) : start(words, cluster)).finish()
                #expect(result.exitCode == step.exitCode, "\(step.command): \(result.errors)")
                #expect(result.text.contains(step.part), "\(step.command)")
                _ = try JSONSerialization.jsonObject(with: Data(result.output))
            }
        }

        @Test func aLockedCommandNeverOutlivesItsLock() async throws {
            let cluster = try await Cluster.shared()
            let job = uniqueKey()
            let client = try cluster.patientClient()
            func lock(_ script: String, _ options: String...) throws -> RunningProcess {
                try start(["lock", job] + options + ["--", "sh", "-c", script], cluster)
            }
            /// Starts a holder whose command leaves an orphan in another session.
            func hold(ttl: String) async throws -> (holder: RunningProcess, isAlive: () -> Bool) {
                let path = cluster.directory.appendingPathComponent(UUID().uuidString).path
                let script = "(setsid sleep 300 & echo $! >\(path).new); mv \(path).new \(path); sleep 300"
                let holder = try lock(script, "--ttl", ttl)
                try await eventually("the command runs") { FileManager.default.fileExists(atPath: path) }
                let child = try String(contentsOfFile: path, encoding: .utf8).dropLast()
                return (holder, { access("/proc/\(child)/fd/1", F_OK) == 0 })
            }

            let done = try await lock("echo $SHARDKV_LOCK_TOKEN; exit 7", "--ttl", "5m").finish()
            #expect(done.exitCode == 7 && UInt64(done.text.dropLast()) != nil, "\(done.errors)")

            let stopped = try await hold(ttl: "5m")
            #expect(stopped.isAlive())
            #expect(try await lock("echo ran", "--wait", "0").finish().exitCode == 75)
            stopped.holder.signal(SIGTERM)
            #expect(try await stopped.holder.finish().exitCode == 128 + SIGTERM)
            #expect(try await client.get(job) == nil)

            let lost = try await hold(ttl: "12s")
            try await client.delete(job)
            #expect(try await lost.holder.finish().exitCode == 76)

            let killed = try await hold(ttl: "5m")
            killed.holder.signal(SIGKILL)
            try await eventually("the commands have ended") { ![stopped, lost, killed].contains { $0.isAlive() } }
            await client.close()
        }
    }
}
