import KVCore
import KVWire
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// Writes that reach n2 before it has taken over as the primary.
@Suite struct TakeoverTests {
    private let replicas = Replicas()
    private var n2: Server { replicas.n2 }
    private var survivors: [Server] { [replicas.n2, replicas.n3] }

    @Test(arguments: [false, true]) func aWriteWaitsForTheTakeoverAndThenRuns(namesView: Bool) {
        replicas.publish(survivors, isReady: false)
        let write = n2.submit(namesView ? replicas.set([1], [1]) : SetRequest(key: [1], value: [1]))
        replicas.pass(milliseconds: 400)
        #expect(write.isWaiting && n2.world.takeSent().isEmpty && n2.record([1]) == nil)
        replicas.publish(survivors, isNew: false)
        replicas.settle(survivors)
        #expect(write.response != nil && replicas.n3.record([1])?.value == [1])
        #expect(n2.node.budget.forwarded.load(ordering: .relaxed) == 0)
    }

    @Test func aWriteWaitsForTheViewThatItNames() {
        var request = replicas.set([1], [1])
        request.view += 1
        let write = n2.submit(request)
        #expect(write.isWaiting)
        replicas.publish(survivors)
        replicas.settle(survivors)
        #expect(write.response != nil)
    }

    @Test func aWriteWaitsOnlyBrieflyForAViewThatNeverComes() {
        var request = replicas.set([1], [1])
        request.view = .max
        let write = n2.submit(request)
        replicas.pass(milliseconds: 400)
        replicas.settle(survivors)
        #expect(write.error?.reason == .wrongView && n2.node.budget.forwarded.load(ordering: .relaxed) == 0)
    }

    @Test func aWriteIsRedirectedIfAnotherNodeTakesOver() {
        replicas.publish(survivors, isReady: false)
        let write = n2.submit(replicas.set([1], [1]))
        replicas.publish(survivors.reversed())
        replicas.settle(survivors)
        #expect(write.error?.reason == .wrongView && write.error?.view?.members.first?.node == "n3")
    }

    /// The request has the default timeout of 5 s.
    @Test func aCallerLearnsBeforeItsTimeoutThatNothingWasWritten() {
        replicas.publish(survivors, isReady: false)
        let write = n2.submit(replicas.set([1], [1]))
        replicas.pass(milliseconds: 4800)
        replicas.settle(survivors)
        #expect(write.error?.reason == .notReady)
    }

    @Test func nothingIsWrittenForACallerThatHasLeft() {
        replicas.publish(survivors, isReady: false)
        _ = n2.submit(replicas.set([1], [1]))
        n2.handler.ended(connection: 1)
        replicas.publish(survivors, isNew: false)
        n2.run()
        n2.run()
        #expect(n2.record([1]) == nil && n2.node.budget.forwarded.load(ordering: .relaxed) == 0)
    }
}
