import KVCore
import KVMembership
import KVWire
import Testing

@testable import KVNode

/// A Touch with slack is a read while its time to live remains (S6).
@Suite struct SlackTests {
    private func touch(_ key: [UInt8] = [1], in replicas: Replicas) -> TouchRequest {
        var touch = TouchRequest(key: key, withValue: true, ttlMilliseconds: 10_000, view: replicas.view)
        (touch.slackMilliseconds, touch.call) = (1000, replicas.call())
        return touch
    }

    private func remaining(on server: Server) -> Int {
        Int(server.record([1])!.deadline) - Int(server.now.milliseconds)
    }

    @Test(arguments: [false, true]) func itWritesOnlyWhenLessThanTheTimeToLiveRemains(hasID: Bool) {
        let replicas = Replicas()
        let n1 = replicas.n1
        func submit() -> Pending<MutationResponse> {
            var request = touch(in: replicas)
            if !hasID { request.call = .none }
            return n1.submit(request)
        }
        replicas.store([1], [7], ttl: 11_000)
        let written = n1.last
        replicas.pass(milliseconds: UInt64(remaining(on: n1) - 10_000))
        #expect(submit().response == MutationResponse(version: written, wasFound: true, value: [7]))
        #expect(n1.last == written)
        replicas.pass(milliseconds: 1)
        let renewal = submit()
        #expect(renewal.isWaiting && remaining(on: n1) == 11_000)
        replicas.settle()
        #expect(renewal.response?.version == n1.last && n1.last > written)
    }

    @Test func aMissingKeyAndAFailedConditionAreReadsButAnExpiryIsNot() {
        let replicas = Replicas()
        replicas.store([1], [7], ttl: 500)
        let (n1, written) = (replicas.n1, replicas.n1.last)
        var conditional = touch(in: replicas)
        conditional.condition = .value([8])
        #expect(n1.submit(conditional).response?.isConditionFailed == true)
        #expect(n1.submit(touch([2], in: replicas)).response?.wasFound == false && n1.last == written)
        replicas.pass(milliseconds: 500)
        let late = n1.submit(touch(in: replicas))
        #expect(late.isWaiting)
        replicas.settle()
        #expect(late.response?.wasFound == false)
    }

    @Test func itWaitsUntilItsDeadlineIsOnTheDisks() {
        let replicas = Replicas(hasDisks: true)
        _ = replicas.n1.submit(replicas.set([1], [7], ttl: 11_000))
        let (written, read) = (replicas.n1.last, replicas.n1.submit(touch(in: replicas)))
        replicas.settle()
        #expect(read.isWaiting)
        replicas.flush(replicas.all)
        #expect(read.response?.value == [7] && replicas.n1.last == written)
    }

    @Test func aPrimaryWithoutALeaseWrites() {
        let replicas = Replicas()
        replicas.store([1], [7], ttl: 11_000)
        replicas.n1.setLease(false)
        #expect(replicas.n1.submit(touch(in: replicas)).isWaiting)
    }

    /// The Set reaches n2 five seconds late, so its deadline is later than that of n3.
    @Test(arguments: [nil, Ablation.ownDeadline]) func theNextPrimaryKeepsWhatWasPromised(without rule: Ablation?) {
        let replicas = Replicas(ablations: Ablations(only: rule))
        let (n1, n2, n3) = (replicas.n1, replicas.n2, replicas.n3)
        _ = n1.submit(replicas.set([1], [7], ttl: 11_000))
        replicas.deliver(from: n1, to: [n3])
        for server in replicas.all { server.now += 5000 }
        replicas.settleCommits()
        replicas.publish([n2, n3])
        replicas.settle([n2, n3])
        #expect(remaining(on: n2) > 10_000 && remaining(on: n3) < 7000)
        let read = n2.submit(touch(in: replicas))
        replicas.settle([n2, n3])
        #expect(read.response?.wasFound == true && (remaining(on: n3) > 10_000) == (rule == nil))
    }

    @Test(arguments: [0, 50_000] as [Int64]) func aDelayedAttemptShortensNoLife(ttl: Int64) {
        let replicas = Replicas()
        replicas.store([1], [7], ttl: ttl)
        let deadline = replicas.n1.record([1])?.deadline
        replicas.n1.setLease(false)
        let write = replicas.n1.submit(touch(in: replicas))
        replicas.settle()
        #expect(write.response?.version == replicas.n1.last && replicas.n1.record([1])?.deadline == deadline)
    }

    @Test func aRetryGetsTheResultOfTheAttemptThatWrote() {
        let replicas = Replicas()
        replicas.store([1], [7], ttl: 500)
        var request = touch(in: replicas)
        request.condition = .version(replicas.n1.last)
        let first = replicas.n1.submit(request)
        replicas.settle()
        #expect(first.response?.isConditionFailed == false && replicas.n1.submit(request).response == first.response)
        request.slackMilliseconds += 1
        #expect(replicas.n1.submit(request).error != nil, "the slack is part of the request's digest")
    }

    @Test func aSlackIsNotNegativeAndNeedsATimeToLive() {
        let replicas = Replicas()
        var (negative, lasting, huge) = (touch(in: replicas), touch(in: replicas), touch(in: replicas))
        (negative.slackMilliseconds, huge.slackMilliseconds) = (-1, .max)
        (lasting.ttlMilliseconds, lasting.persist) = (0, true)
        #expect([negative, lasting].allSatisfy { replicas.n1.submit($0).error?.code == .invalidArgument })
        replicas.store([1], [7], ttl: 500)
        _ = replicas.n1.submit(huge)
        #expect(remaining(on: replicas.n1) > 1 << 40)
    }
}
