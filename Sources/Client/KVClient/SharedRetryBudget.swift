internal import Synchronization

/// A thread-safe `RetryBudget` that all callers of a client share. Counting a request costs one atomic addition.
package final class SharedRetryBudget: Sendable {
    private let requests = Atomic<UInt64>(0)
    private let budget: Mutex<RetryBudget>
    private let isLimited: Bool

    /// - Parameter isLimited: pass false to allow every retry, in order to measure the budget's effect.
    package init(now: UInt64, isLimited: Bool = true) {
        budget = Mutex(RetryBudget(now: now))
        self.isLimited = isLimited
    }

    /// Counts new calls, each of which earns a fraction of a retry.
    package func count(_ requests: Int = 1) { self.requests.add(UInt64(requests), ordering: .relaxed) }

    /// Takes one retry from the budget. Returns false if none is available.
    package func take(now: UInt64) -> Bool {
        !isLimited || budget.withLock { $0.take(requests: requests.load(ordering: .relaxed), now: now) }
    }

    /// Takes one hedged request from the budget. Returns false if the rest is reserved for retries.
    package func takeForHedge(now: UInt64) -> Bool {
        !isLimited || budget.withLock { $0.takeForHedge(requests: requests.load(ordering: .relaxed), now: now) }
    }

    /// The number of retries that are currently available.
    package func saved(now: UInt64) -> Double {
        budget.withLock { budget in
            budget.earn(requests: requests.load(ordering: .relaxed), now: now)
            return budget.saved
        }
    }
}
