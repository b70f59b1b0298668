#if ABLATIONS
    internal import Synchronization

    /// A client rule from docs/internals/replication.md that a mutation test can disable, to show what goes wrong
    /// without it.
    package enum ClientAblation: String, Sendable, CaseIterable {
        /// Disables S5: the client restarts a write with a new call id after a `tooOld` error, although an earlier
        /// attempt may have been executed.
        case onlyCopy = "only-copy"
        /// Disables S10: a replicated write succeeds at the first receipt.
        case allReceipts = "all-receipts"
    }

    extension ClusterClient {
        /// Disables these rules for later calls.
        package func leaveOut(_ rules: some Sequence<ClientAblation>) {
            let rules = Set(rules)
            ablations.withLock { $0 = rules }
        }
    }
#endif
