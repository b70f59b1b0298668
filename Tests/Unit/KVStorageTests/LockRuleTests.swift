import KVStorage
import Synchronization
import Testing

#if DEBUG
    /// The rule of `Stripe`: a change needs both locks, and a read needs either.
    struct LockRuleTests {
        private static func access(changes: Bool, shardLock: Bool, stripeLock: Bool) {
            let store = ShardStore(pool: MemoryPool(hashSeed: 1), stripeCount: 1, bucketCount: 16)
            defer { extendLifetime(store) }
            let holder = store.shardLock.storeIfNil(LockHolder())
            let stripe = store.stripe(0)
            if shardLock { holder.enter() }
            if stripeLock { stripe.lock() }
            let key = UnsafeRawBufferPointer(start: nil, count: 0)
            if changes { stripe.remove(key, hash: 0) } else { _ = stripe.find(key, hash: 0) }
            if stripeLock { stripe.unlock() }
        }

        @Test func aReadNeedsEitherLock() async {
            Self.access(changes: false, shardLock: true, stripeLock: false)
            Self.access(changes: false, shardLock: false, stripeLock: true)
            await #expect(processExitsWith: .failure) {
                LockRuleTests.access(changes: false, shardLock: false, stripeLock: false)
            }
        }

        @Test func aChangeNeedsBothLocks() async {
            Self.access(changes: true, shardLock: true, stripeLock: true)
            await #expect(processExitsWith: .failure) {
                LockRuleTests.access(changes: true, shardLock: true, stripeLock: false)
            }
            await #expect(processExitsWith: .failure) {
                LockRuleTests.access(changes: true, shardLock: false, stripeLock: true)
            }
        }
    }
#endif
