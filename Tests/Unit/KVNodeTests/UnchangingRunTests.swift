import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

extension Replicas {
    /// Runs commands at a node until they are answered.
    /// - Returns: their replies without line ends, and whether the primary has made an entry.
    @discardableResult
    fileprivate func run(_ lines: String..., at server: Server? = nil) -> (replies: String, hasEntry: Bool) {
        let (server, before) = (server ?? n1, (server ?? n1).last)
        let run = server.submit(RunRequest(lines.map { $0.split(separator: " ").map(String.init) }))
        settle()
        let text = String(decoding: run.response?.value ?? [], as: UTF8.self)
        return (text.split(separator: "\r\n").joined(separator: " "), server.last > before)
    }
}

/// A Run that changes nothing is a read, if it is the first attempt of its call (S6).
@Suite struct UnchangingRunTests {
    private let takeLock = RunRequest([["SET", "lock", "second", "NX"]])

    @Test(arguments: [0, 1]) func itMakesNoEntryAtAnyNode(index: Int) {
        let replicas = Replicas()
        let server = replicas.all[index]
        #expect(replicas.run("SET lock first NX", at: server) == ("+OK", true))
        #expect(replicas.run("SET lock second NX", at: server) == ("$-1", false))
        #expect(replicas.run("EXPIRE absent 5", "DEL absent", "HSET lock a b", at: server).hasEntry == false)
    }

    @Test func aCallersIDAnUnmarkedForwardAndAClientsMarkKeepTheEntry() {
        let replicas = Replicas()
        let n1 = replicas.n1
        replicas.run("SET lock first")
        for (attempt, isNode) in [(.unspecified, true), (.relayed, true), (RunRequest.Attempt.first, false)] {
            var request = takeLock
            (request.call, request.attempt) = (replicas.call(), attempt)
            let before = n1.last
            n1.handler.access.update(1) { $0.isMember = isNode }
            #expect(n1.submit(request).isWaiting && n1.last > before)
        }
    }

    @Test func anExpiryIsAChange() {
        let replicas = Replicas()
        replicas.run("SET lock first PX 100")
        replicas.pass(milliseconds: 100)
        #expect(replicas.run("EXPIRE lock 5") == (":0", true))
    }

    @Test(arguments: [nil, Ablation.holdRefusal]) func itWaitsForTheWriteThatItHasSeen(without rule: Ablation?) {
        let replicas = Replicas(hasDisks: true, ablations: Ablations(only: rule))
        _ = replicas.n1.submit(RunRequest([["SET", "lock", "first"]]))
        let (written, refusal) = (replicas.n1.last, replicas.n1.submit(takeLock))
        replicas.settle()
        #expect(refusal.isWaiting == (rule == nil))
        replicas.flush(replicas.all)
        #expect(refusal.response?.value == Array("$-1\r\n".utf8) && replicas.n1.last == written)
    }

    @Test(arguments: [nil, Ablation.refusalLease]) func aPrimaryWithoutALeaseMakesAnEntry(without rule: Ablation?) {
        let replicas = Replicas(ablations: Ablations(only: rule))
        replicas.run("SET lock first")
        replicas.n1.setLease(false)
        #expect(replicas.run("SET lock second NX") == ("$-1", rule == nil))
    }

    @Test(arguments: [nil, Ablation.firstAttempt])
    func aDelayedAttemptTakesNoLockThatItsCallerWasRefused(without rule: Ablation?) throws {
        let replicas = Replicas(ablations: Ablations(only: rule))
        replicas.run("SET lock first")
        let refusal = replicas.n2.submit(takeLock)
        let delayed = try #require(replicas.n2.world.takeSent().first { $0.method == .run })
        delayed.complete(.failure(.connectionLost))
        replicas.pass(milliseconds: 10)
        replicas.settle()
        #expect(refusal.response?.value == Array("$-1\r\n".utf8))
        replicas.run("DEL lock")
        _ = replicas.n1.submit(.run, delayed.payload)
        replicas.settle()
        #expect(replicas.run("EXISTS lock").replies == (rule == nil ? ":0" : ":1"))
    }

    /// n1 refuses the lock. Before n2 hears of that, the lock is released, and n2 retries at the next primary.
    @Test func aLateRefusalIsDiscardedOnceTheRetryIsSent() throws {
        let replicas = Replicas()
        replicas.run("SET lock first")
        let call = replicas.n2.submit(takeLock)
        let first = try #require(replicas.n2.world.takeSent().first { $0.method == .run })
        let refusal = try #require(replicas.n1.answer(to: replicas.n1.submit(.run, first.payload)))
        replicas.run("DEL lock")
        replicas.publish([replicas.n3, replicas.n2])
        for _ in 1...2 { replicas.pass(milliseconds: 10) }
        first.complete(.success(refusal))
        replicas.settle([replicas.n2, replicas.n3])
        #expect(call.response?.value == Array("+OK\r\n".utf8))
    }

    /// BLPOP watches its list from this version on.
    @Test func itsVersionIsBelowThatOfTheNextWrite() throws {
        let replicas = Replicas()
        var pop = RunRequest([["LPOP", "list"]])
        pop.withVersion = true
        let version = try #require(replicas.n1.submit(pop).response?.version)
        replicas.run("RPUSH list 1")
        #expect(!version.isNone && version < replicas.n1.last)
    }
}

/// A Redis database with slack renews a TTL only when less than that remains (S6).
@Suite struct DatabaseSlackTests {
    private func makeReplicas(without rule: Ablation? = nil) -> Replicas {
        let replicas = Replicas(ablations: Ablations(only: rule))
        var change = SettingsChange()
        change.databaseSlacks[0] = 60_000
        for server in replicas.all { server.change(change) }
        replicas.run("SET session value EX 600")
        return replicas
    }

    @Test(arguments: [nil, Ablation.slackRemains]) func itWritesOnlyWhenLessThanTheTTLRemains(without rule: Ablation?) {
        let replicas = makeReplicas(without: rule)
        #expect(
            replicas.run("EXPIRE session 600", "TTL session") == (rule == nil ? (":1 :660", true) : (":1 :600", false))
        )
        guard rule == nil else { return }
        replicas.pass(milliseconds: 59_000)
        #expect(replicas.run("GETEX session EX 600", "PEXPIRE session 600000 XX") == ("$5 value :1", false))
        replicas.pass(milliseconds: 1000)
        #expect(replicas.run("GETEX session EX 600", "TTL session") == ("$5 value :660", true))
    }

    @Test(arguments: [nil, Ablation.slackBound]) func aShorterTTLTakesEffect(without rule: Ablation?) {
        let replicas = makeReplicas(without: rule)
        #expect(replicas.run("EXPIRE session 300", "TTL session").replies == (rule == nil ? ":1 :360" : ":1 :600"))
    }

    @Test(arguments: [nil, Ablation.slackView]) func theNextPrimaryWritesItsOwnDeadline(without rule: Ablation?) {
        let replicas = makeReplicas(without: rule)
        replicas.run("EXPIRE session 600")
        replicas.publish([replicas.n2, replicas.n1, replicas.n3])
        replicas.settle()
        #expect(replicas.run("EXPIRE session 600", at: replicas.n2) == (":1", rule == nil))
    }

    @Test func otherChangesOfATTLAreExact() {
        let replicas = makeReplicas()
        #expect(replicas.run("EXPIRE session 590 LT", "TTL session").replies == ":1 :590")
        #expect(replicas.run("EXPIRE session 299", "TTL session").replies == ":1 :299")
        #expect(replicas.run("APPEND session s", "EXPIRE session 600", "TTL session").replies == ":6 :1 :600")
        replicas.run("PERSIST session")
        #expect(replicas.run("EXPIRE session 600", "TTL session").replies == ":1 :600")
        #expect(replicas.run("EXPIREAT session 5680000000", "EXPIRETIME session").replies == ":1 :5680000000")
    }

    @Test func aDatabaseHasNoSlackByDefault() {
        let replicas = Replicas()
        replicas.run("SET session value EX 630")
        #expect(replicas.run("EXPIRE session 600", "TTL session") == (":1 :600", true))
    }
}
