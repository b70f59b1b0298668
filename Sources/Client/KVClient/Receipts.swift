internal import KVCore
internal import KVWire

/// Collects the receipts for a replicating client's write (rule S10 in docs/internals/replication.md).
///
/// The client sends a copy of the write to the followers, which are the members of the shard's view other than its
/// primary. A follower answers with a receipt when the primary has replicated the write to it. Equal receipts from all
/// followers prove that the write is committed.
struct Receipts {
    /// The request to send to each follower.
    let copy: ReplicateRequest
    private let view: UInt64
    private var uncontactedFollowers: ArraySlice<String>
    private var missingReceiptCount: Int
    private var expectedReceipt: Receipt?

    /// Returns nil if the write cannot be completed by receipts: the view is unknown, the view has no followers, or
    /// a follower is unresponsive.
    init?(for write: some MutationRequest, along route: Route) {
        let followers = route.nodes.dropFirst()
        guard route.hasView, !followers.isEmpty, !followers.contains(where: \.isSilent) else { return nil }
        copy = ReplicateRequest(write, shard: route.shard)
        view = route.view
        uncontactedFollowers = followers.map(\.name)[...]
        missingReceiptCount = followers.count
    }

    /// Returns the next follower to send `copy` to, or nil once all followers have been returned.
    mutating func nextFollower() -> String? { uncontactedFollowers.popFirst() }

    /// Records one follower's receipt, and returns the write's result if the receipts are now complete.
    mutating func add(_ receipt: Receipt) -> MutationResponse? {
        guard receipt.view == view, !receipt.version.isNone else { return nil }
        if let expectedReceipt, receipt != expectedReceipt { return nil }
        expectedReceipt = receipt
        missingReceiptCount -= 1
        guard missingReceiptCount == 0 else { return nil }
        return receipt.response.withUnsafeBytes { try? MutationResponse(decoding: $0) }
    }

    #if ABLATIONS
        /// Deliberately breaks rule S10 for tests, by accepting a single receipt as proof.
        mutating func settleForOne() { missingReceiptCount = 1 }
    #endif
}
