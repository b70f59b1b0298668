#if ABLATIONS
    internal import Synchronization

    /// A rule of the client that a test leaves out, to show what goes wrong without it.
    package enum ClientAblation: String, Sendable, CaseIterable {
        /// S5: the client begins a new call after `tooOld`, although an earlier attempt may have been executed.
        case onlyCopy = "only-copy"
        /// S10: a replicated Set is done when the primary alone has taken it.
        case allWitness = "all-witness"
    }

    extension ClusterClient {
        /// Later calls do without these rules.
        package func leaveOut(_ rules: some Sequence<ClientAblation>) {
            let rules = Set(rules)
            ablations.withLock { $0 = rules }
        }
    }
#endif
