import KVCore
import KVHistory
import KVRedisCommands
import KVWire
import Testing

@testable import KVNode

/// Runs no Lua: a script replies with its source.
final class EchoingScripts: ScriptRunner {
    var nanosecondsInRun: UInt64 { 0 }

    func beginRun(of caller: UInt64) {}
    func compileError(of source: Bytes) -> String? { nil }
    func run(_ call: ScriptCall, in keyspace: any Keyspace, reply: ReplyWriter) { reply.status(call.source) }
}

/// Which scripts a database keeps.
struct ScriptRetentionTests {
    private static let day: UInt64 = 86_400_000

    private let replicas = Replicas(scripts: { EchoingScripts() })

    private func sha(_ source: String) -> String {
        String(decoding: Array(source.utf8).withUnsafeBytes(\.sha1Hex), as: UTF8.self)
    }

    private func key(_ source: String) -> [UInt8] { Array("{db0}!s\(sha(source))".utf8) }

    private func isStored(_ source: String) -> Bool { replicas.n3.record(key(source))?.value != nil }

    @discardableResult
    private func run(_ commands: [[String]], at server: Server? = nil, readOnly: Bool = false) -> String? {
        var request = RunRequest(commands, readOnly: readOnly)
        request.atomic = true
        let call = (server ?? replicas.n1).submit(request)
        replicas.settleCommits()
        return call.response.map { String(decoding: $0.value, as: UTF8.self) }
    }

    private func evaluate(_ numbers: Range<Int>, at server: Server? = nil) {
        #expect(run(numbers.map { ["EVAL", "s\($0)", "0"] }, at: server) != nil)
    }

    /// Stores a script as release 0.2.0 does.
    private func storeForADay(_ source: String) {
        replicas.store(key(source), Array(source.utf8), ttl: Int64(Self.day))
    }

    @Test func noScriptIsForgottenByAge() {
        evaluate(0..<1)
        replicas.pass(milliseconds: 400 * Self.day)
        #expect(run([["EVALSHA", sha("s0"), "0"]]) == "+s0\r\n")
    }

    @Test func theLeastRecentlyUsedScriptOfEvalGoesFirst() {
        run([["SCRIPT", "LOAD", "loaded"], ["EVAL", "pinned", "0"], ["SCRIPT", "LOAD", "pinned"]])
        evaluate(0..<500)
        run([0, 1, 0].map { ["EVALSHA", sha("s\($0)"), "0"] })
        evaluate(500..<501)
        #expect(["s0", "s1", "s2", "s3"].map(isStored) == [true, true, false, true])
        evaluate(501..<999)
        #expect(["s0", "s1", "s499", "s500"].map(isStored) == [true, false, false, true])
        #expect(isStored("loaded") && isStored("pinned"))
    }

    @Test(arguments: [false, true]) func theNextPrimaryKnowsWhichScriptsAreInUse(readsAtFollower: Bool) {
        evaluate(0..<250)
        evaluate(250..<500)
        let use = [[readsAtFollower ? "EVALSHA_RO" : "EVALSHA", sha("s0"), "0"]]
        #expect(run(use, at: readsAtFollower ? replicas.n3 : replicas.n1, readOnly: readsAtFollower) == "+s0\r\n")
        let version = replicas.n3.record(key("s0"))?.version
        run(use, readOnly: readsAtFollower)
        #expect(replicas.n3.record(key("s0"))?.version == version, "only the first use after a new script is written")
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settle()
        evaluate(500..<999, at: replicas.n2)
        #expect(isStored("s0") && !isStored("s499"))
    }

    @Test func aScriptWithARealDeadlineLosesItWhenItIsUsed() {
        storeForADay("used")
        run([["EVALSHA", sha("used"), "0"]])
        #expect(ScriptRetention.isMark(deadline: replicas.n3.record(key("used"))?.deadline ?? 0))
        replicas.pass(milliseconds: 2 * Self.day)
        #expect(run([["SCRIPT", "EXISTS", sha("used")]]) == "*1\r\n:1\r\n")
    }
}
