import Glibc
import Synchronization

/// The thread that holds a shard's lock. Only debug builds keep track of it, for the assertions of `Stripe`.
package final class LockHolder: Sendable {
    private let thread = Atomic<pthread_t>(0)

    package init() {}

    package func enter() { thread.store(pthread_self(), ordering: .relaxed) }
    package func leave() { thread.store(0, ordering: .relaxed) }

    var isCurrentThread: Bool { thread.load(ordering: .relaxed) == pthread_self() }
}
