import KVCore
import KVMembership
import KVWire
import Testing

@testable import KVNode

@Suite struct LockQueueTests {
    private var replicas = Replicas()
    private var n1: Server { replicas.n1 }

    private func request(_ owner: UInt8, ttl: Int64 = 60_000, wait: Int = 5000, ticket: UInt64 = 0) -> LockRequest {
        LockRequest(
            key: [1],
            owner: [owner],
            ttlMilliseconds: ttl,
            view: replicas.view,
            call: replicas.call(),
            waitMilliseconds: wait,
            ticket: ticket
        )
    }

    private func send(_ request: LockRequest, to server: Server? = nil) -> Pending<MutationResponse> {
        defer { replicas.settle() }
        return (server ?? n1).submit(request)
    }

    private func release() {
        _ = n1.submit(DeleteRequest(key: [1]))
        replicas.settle()
    }

    private func giveUp(_ owner: UInt8, call: CallID) {
        _ = n1.submit(DeleteRequest(key: [1], call: call, condition: .value([owner])))
        replicas.settle()
    }

    private var owner: UInt8? { n1.record([1])?.value?.first }

    @Test func waitersGetTheLockByTheirTicketsWithoutEntries() throws {
        var token = try #require(send(request(1)).response).version
        let last = n1.last
        let (second, third, early) = (send(request(2)), send(request(3)), send(request(4, ticket: 1)))
        #expect(n1.last == last)
        for (name, waiter) in [(4, early), (2, second), (3, third)] as [(UInt8, Pending<MutationResponse>)] {
            #expect(waiter.isWaiting)
            release()
            let response = try #require(waiter.response)
            #expect(owner == name && !response.isConditionFailed && response.version > token)
            token = response.version
        }
        #expect(n1.handler.waiting.existing?.count == 0)
    }

    @Test func aFreeLockNeedsNoWaiter() throws {
        let server = Server(shardCount: 1)
        let response = try server.call(LockRequest(key: [1], owner: [1], ttlMilliseconds: 100, waitMilliseconds: 1000))
        #expect(!response.isConditionFailed && server.handler.waiting.existing == nil)
    }

    @Test func theOwnerNeedsNoTurn() {
        _ = (send(request(1)), send(request(2)))
        #expect(send(request(1)).response?.isConditionFailed == false)
    }

    @Test(arguments: [nil, Ablation.lockQueue])
    mutating func aNewcomerDoesNotPassAWaiter(without rule: Ablation?) {
        replicas = Replicas(ablations: Ablations(only: rule))
        _ = (send(request(1)), send(request(2)))
        let together =
            Server.frame(.delete, 900, DeleteRequest(key: [1]).encoded())
            + Server.frame(.lock, 901, request(3, wait: 0).encoded())
        n1.run(together)
        replicas.settle()
        guard rule == nil else { return #expect(owner == 3) }
        #expect(owner == 2 && Pending<MutationResponse>(server: n1, requestID: 901).response?.isConditionFailed == true)
    }

    @Test func anExpiredLockGoesToTheFirstWaiterWithoutASweep() {
        _ = send(request(1, ttl: 300))
        let waiter = send(request(2))
        replicas.pass(milliseconds: 300)
        replicas.settle()
        #expect(waiter.response?.isConditionFailed == false && owner == 2)
    }

    @Test func aWaitEndsWithTheOwnerAndATicket() throws {
        _ = send(request(1))
        let (first, second) = (send(request(2, wait: 100)), send(request(3)))
        replicas.pass(milliseconds: 100)
        replicas.settle()
        let response = try #require(first.response)
        #expect(response.isConditionFailed && response.value == [1] && response.ttlMillisecondsRemaining > 50_000)
        let again = send(request(2, ticket: response.ticket))
        release()
        #expect(again.response?.isConditionFailed == false && second.isWaiting)
    }

    @Test(arguments: [nil, Ablation.lockRetry])
    mutating func aRepeatedCallKeepsItsPlaceAndItsResult(without rule: Ablation?) throws {
        replicas = Replicas(ablations: Ablations(only: rule))
        _ = send(request(1))
        let call = request(2)
        let (copy, _, repeated) = (send(call), send(request(3)), send(call))
        guard rule == nil else { return #expect(copy.isWaiting && n1.handler.waiting.existing?.count == 3) }
        #expect(copy.error?.reason == .indeterminate)
        release()
        let response = try #require(repeated.response)
        release()
        #expect(send(call).response == response && owner == 3)
    }

    @Test(arguments: [0, UInt64.max])
    func aCallWithARefusedIDIsNotLeftInDoubtByItsRetry(began: UInt64) {
        _ = (send(request(1)), send(request(2)))
        var call = request(3)
        call.call.began = began
        n1.run(Server.frame(.lock, 900, call.encoded()) + Server.frame(.lock, 901, call.encoded()))
        replicas.settle()
        #expect(Pending<MutationResponse>(server: n1, requestID: 900).error?.reason == .tooOld)
        #expect(Pending<MutationResponse>(server: n1, requestID: 901).error?.reason == .tooOld)
        #expect(n1.handler.waiting.existing?.count == 1)
    }

    @Test func aWaiterThatHasLeftGetsNothing() {
        _ = send(request(1))
        let (left, next) = (send(request(2)), send(request(3)))
        n1.handler.cancel(left.requestID, of: 1)
        release()
        #expect(left.error?.code == .cancelled && next.response?.isConditionFailed == false && owner == 3)
    }

    @Test(arguments: [nil, Ablation.lockWithdrawal], [false, true])
    mutating func aDeleteWithdrawsItsOwnersEarlierLock(without rule: Ablation?, isOvertaken: Bool) {
        replicas = Replicas(ablations: Ablations(only: rule))
        _ = send(request(1))
        let lock = request(2)
        let queued = isOvertaken ? nil : send(lock)
        giveUp(2, call: replicas.call())
        let waiter = queued ?? send(lock)
        release()
        guard rule == nil else { return #expect(owner == 2) }
        #expect(waiter.response?.isConditionFailed == true && owner == nil)
        #expect(send(request(2)).response?.isConditionFailed == false)
    }

    @Test func aDeleteWithoutAnIDEndsOnlyItsOwnersWait() {
        _ = send(request(1))
        let other = send(request(2))
        let waiter = send(request(3))
        giveUp(3, call: .none)
        #expect(waiter.response?.isConditionFailed == true && other.isWaiting)
    }

    /// The Delete was executed 1 s ago. The ages are those of a clock that runs 5% fast.
    @Test(arguments: [(0, false), (1050, false), (1100, true)])
    func aDeleteWithoutAnIDWithdrawsAResentLockOnlyIfThatIsOlder(age: Int, isWithdrawn: Bool) throws {
        let server = Server(shardCount: 1)
        _ = try server.call(DeleteRequest(key: [1], condition: .value([1])))
        server.now += 1000
        let call = CallID(client: 7, number: 1, firstOpen: 1, began: server.world.wall.milliseconds)
        let lock = LockRequest(key: [1], owner: [1], ttlMilliseconds: 9000, call: call, ageMilliseconds: age)
        server.handler.access.update(1) { $0.isMember = true }
        #expect(try server.call(lock).isConditionFailed == isWithdrawn)
    }

    @Test func aLateRetryOfADeleteDoesNotEndItsOwnersNextWait() {
        _ = send(request(1))
        let call = replicas.call()
        giveUp(2, call: call)
        let waiter = send(request(2))
        giveUp(2, call: call)
        release()
        #expect(waiter.response?.isConditionFailed == false)
    }

    @Test func aDeleteThatWithdrawsItsWholeMillisecondIsAnsweredAfterIt() {
        let server = Server(shardCount: 1)
        let time = server.world.wall.milliseconds
        func isGranted(client: UInt64, began: UInt64) -> Bool? {
            let call = CallID(client: client, number: 0, firstOpen: 0, began: began)
            let lock = server.submit(LockRequest(key: [1], owner: [1], ttlMilliseconds: 9000, call: call))
            return lock.response.map { !$0.isConditionFailed }
        }
        let call = CallID(client: 1, number: 0, firstOpen: 0, began: time)
        let delete = server.submit(DeleteRequest(key: [1], call: call, condition: .value([1])))
        server.now += 1
        #expect(isGranted(client: 2, began: time) == false && delete.isWaiting)
        server.now += 1
        #expect(isGranted(client: 3, began: time + 1) == true && delete.response?.isConditionFailed == true)
    }

    @Test func otherWaitersDoNotProlongTheDelayOfADelete() {
        let server = Server(shardCount: 1)
        for number in 0...600 {
            let owner = Array("\(number)".utf8)
            _ = server.submit(LockRequest(key: [2], owner: owner, ttlMilliseconds: 9000, waitMilliseconds: 5000))
        }
        for client in UInt64(1)...3 {
            let call = CallID(client: client, number: 0, firstOpen: 0, began: server.world.wall.milliseconds)
            let delete = server.submit(DeleteRequest(key: [1], call: call, condition: .value([1])))
            server.now += 2
            for timer in server.world.takeTimers() { timer() }
            _ = server.submit(GetRequest(key: [1]))
            #expect(delete.response?.isConditionFailed == true)
        }
    }

    @Test func withdrawalsAreBoundedAndReleasesDoNotEvictCancellations() {
        let withdrawals = LockWithdrawals()
        let delete = CallID(client: 1, number: 0, firstOpen: 0, began: 2)
        let lock = CallID(client: 2, number: 0, firstOpen: 0, began: 1)
        func id(_ number: Int) -> LockOwnerID {
            withUnsafeBytes(of: number) { LockOwnerID(key: $0, owner: $0, n1.handler.loop.pool) }
        }
        let last = 2 * LockWithdrawals.capacity + 1
        for number in 0...last {
            withdrawals.record(LockWithdrawal(call: delete, hasReleased: number > 0, executedAt: .zero), of: id(number))
        }
        let numbers = [0, 1, last - LockWithdrawals.capacity]
        let kept = numbers.map { withdrawals.covers(lock, receivedBy: nil, of: id($0)) }
        #expect(kept == [true, false, true])
    }

    @Test func aFormerPrimarySendsItsWaitersOn() {
        _ = send(request(1))
        let waiter = send(request(2))
        replicas.publish([replicas.n2, n1, replicas.n3])
        replicas.pass(milliseconds: 100)
        #expect(waiter.error?.reason == .wrongView && waiter.error?.view?.members.first?.node == "n2")
    }

    @Test func anotherNodeWaitsForItsCaller() {
        _ = send(request(1))
        let waiter = send(
            LockRequest(key: [1], owner: [2], ttlMilliseconds: 9000, waitMilliseconds: 5000),
            to: replicas.n2
        )
        #expect(waiter.isWaiting)
        release()
        #expect(waiter.response?.isConditionFailed == false && owner == 2)
    }

    @Test(arguments: [nil, Ablation.abandonedLock])
    mutating func anotherNodeReleasesALockThatItsCallerNeverHearsOf(without rule: Ablation?) {
        replicas = Replicas(ablations: Ablations(only: rule))
        _ = send(request(1))
        let waiter = send(
            LockRequest(key: [1], owner: [2], ttlMilliseconds: 9000, waitMilliseconds: 5000),
            to: replicas.n2
        )
        replicas.n2.handler.cancel(waiter.requestID, of: 1)
        replicas.settle()
        release()
        #expect(rule == nil ? waiter.error != nil && owner == nil : owner == 2)
    }
}
