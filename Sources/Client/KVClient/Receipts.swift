internal import KVCore
internal import KVWire

/// Collects the receipts for a replicating client's write (rule S10 in docs/replication.md).
///
/// The client sends a copy of the write to the followers, which are the members of the shard's view other than its
/// primary. A follower answers with a receipt when the primary has replicated the write to it. Equal receipts from all
/// followers prove that the write is committed.
struct Receipts {
    let copy: ReplicateRequest
    private let view: UInt64
    private var unasked: ArraySlice<String>
    private var missing: Int
    private var first: Receipt?

    /// Returns nil if the write cannot end on receipts: no view is known, it has no followers, or one is silent.
    init?(for write: some MutationRequest, along route: Route) {
        let followers = route.nodes.dropFirst()
        guard route.hasView, !followers.isEmpty, !followers.contains(where: \.isSilent) else { return nil }
        copy = ReplicateRequest(write, shard: route.shard)
        view = route.view
        unasked = followers.map(\.name)[...]
        missing = followers.count
    }

    /// Returns each follower once.
    mutating func nextFollower() -> String? { unasked.popFirst() }

    /// Counts one follower's answer, and returns the write's result if the receipts are now complete.
    mutating func add(_ receipt: Receipt) -> MutationResponse? {
        guard receipt.view == view, !receipt.version.isNone, receipt == first ?? receipt else { return nil }
        first = receipt
        missing -= 1
        return missing == 0 ? receipt.response.withUnsafeBytes { try? MutationResponse(decoding: $0) } : nil
    }

    #if ABLATIONS
        mutating func settleForOne() { missing = 1 }
    #endif
}
