import ShardKV
import ShardKVTesting
import Synchronization
import Testing

/// `withLock`, which is the same for every store.
@Suite(.timeLimit(.minutes(2))) struct LockTests {
    private let store = InMemoryStore()
    private let long = Duration.seconds(600)

    private func untilWaiters(_ count: Int) async throws {
        while store.waiterCount(ofLock: "lock") != count { try await Task.sleep(for: .milliseconds(1)) }
    }

    private func code(of call: () async throws -> Void) async -> ShardKVError.Code? {
        await #expect(throws: ShardKVError.self) { try await call() }?.code
    }

    @Test func waitersGetTheLockInOrderWithGrowingTokens() async throws {
        try await store.set("lock", "somebody", ttl: .seconds(5))
        var waiters: [Task<Entry.Version, any Error>] = []
        for count in 1...5 {
            waiters.append(Task { try await store.withLock("lock", ttl: long) { $0.token } })
            try await untilWaiters(count)
        }
        store.advance(by: .seconds(5))
        var tokens: [Entry.Version] = []
        for waiter in waiters { tokens.append(try await waiter.value) }
        #expect(tokens == Set(tokens).sorted())
        #expect(store.count == 0)
    }

    @Test func aWaitEndsByItsTimeOrByCancellation() async throws {
        try await store.set("lock", "somebody")
        #expect(await code { try await store.withLock("lock", wait: .milliseconds(20)) { _ in } } == .deadlineExceeded)
        let waiter = Task { try await store.withLock("lock") { _ in } }
        try await untilWaiters(1)
        waiter.cancel()
        #expect(await code { try await waiter.value } == .cancelled)
        #expect(try await store.get("lock", as: String.self) == "somebody")
    }

    @Test func aGrantWhoseAnswerIsLostIsTakenUpOrReleased() async throws {
        store.failNext(with: ShardKVError(.unknown, "no answer", isIndeterminate: true), isExecuted: true)
        #expect(try await store.withLock("lock", ttl: long) { $0.isHeld })
        store.failNext(with: ShardKVError(.cancelled, "no answer", isIndeterminate: true), isExecuted: true)
        #expect(await code { try await store.withLock("lock", ttl: long) { _ in } } == .cancelled)
        #expect(store.count == 0)
    }

    @Test func aHandleNamesItsOwnerAndExcludesTheSameName() async throws {
        let lock = try await store.acquireLock("lock", owner: "ada", ttl: long)
        #expect(try await store.get("lock", as: String.self) == lock.owner)
        #expect(lock.owner.hasPrefix("ada/") && lock.isHeld)
        #expect(await code { _ = try await store.acquireLock("lock", owner: "ada", wait: .zero) } == .deadlineExceeded)
        try await lock.release()
        let next = try await store.acquireLock("lock", owner: "ada", ttl: long, wait: .zero)
        try await lock.release()
        #expect(!lock.isHeld && next.token > lock.token && store.count == 1)
        try await store.delete("lock")
        #expect(await code { try await next.release() } == .aborted)
    }

    @Test func aBodyThatThrowsReleasesTheLock() async throws {
        let held = Mutex<HeldLock?>(nil)
        await #expect(throws: CancellationError.self) {
            try await store.withLock("lock", ttl: long) { lock in
                held.withLock { $0 = lock }
                throw CancellationError()
            }
        }
        #expect(store.count == 0 && held.withLock { $0?.isHeld } == false)
    }

    @Test func aRenewalFindsALostLockAndCancelsItsHolder() async throws {
        let outcome = await code {
            try await store.withLock("lock", ttl: .milliseconds(400)) { _ in
                try await store.delete("lock")
                try await Task.sleep(for: long)
            }
        }
        #expect(outcome == .aborted && store.count == 0)
    }

    @Test func aReleaseFindsALostLockAndLeavesItToItsNewOwner() async throws {
        let outcome = await code {
            try await store.withLock("lock", ttl: long) { _ in try await store.set("lock", "other") }
        }
        #expect(outcome == .aborted)
        #expect(try await store.get("lock", as: String.self) == "other")
    }

    @Test func aHolderThatCannotRenewGivesUp() async throws {
        let outcome = await code {
            try await store.withLock("lock", ttl: .milliseconds(300)) { _ in
                for _ in 0..<1000 { store.failNext(with: ShardKVError(.unavailable, "away")) }
                try await Task.sleep(for: long)
            }
        }
        #expect(outcome == .aborted)
    }

    /// The grant leaves less than three quarters of the time to live that the holder can count on.
    @Test func afterALongWaitTheLockIsRenewedBeforeTheBodyRuns() async throws {
        try await store.set("lock", "somebody")
        let waiter = Task {
            try await store.withLock("lock", ttl: .seconds(8)) { try await store.getEntry("lock")!.version > $0.token }
        }
        try await untilWaiters(1)
        try await Task.sleep(for: .milliseconds(2050))
        try await store.delete("lock")
        #expect(try await waiter.value)
    }
}
