import KVMetadata
import KVStatus

/// What the nodes know about the use of one token or certificate. A node forgets that when it restarts.
struct TokenUsage {
    /// A client that connects for each request is noticed only by its calls.
    private static let recentMilliseconds: UInt64 = 60_000

    /// How long ago it was last used, or nil if no node has seen that.
    let ageMilliseconds: UInt64?
    let connections: Int
    let isRevoked: Bool
    /// Whether every node has reported. Otherwise the credential may be in use at one of the others.
    let isComplete: Bool

    /// Returns nil if the reports are incomplete, and show neither a use nor a revocation.
    private init?(_ reports: [TokenUse], isComplete: Bool) {
        self.isComplete = isComplete
        ageMilliseconds = reports.map(\.ageMilliseconds).filter { $0 > 0 }.min()
        connections = reports.reduce(0) { $0 + $1.connections }
        isRevoked = reports.contains(where: \.isRevoked)
        if !isComplete, !isRevoked, ageMilliseconds == nil { return nil }
    }

    /// The usage of each credential that a node reports, by its `TokenDigest.id`. Nodes report only to administrators.
    static func byCredential(in status: ClusterStatus) -> [UInt64: TokenUsage] {
        let isComplete = status.nodes.allSatisfy { $0.status?.tokenUses.isEmpty == false }
        let reports = Dictionary(grouping: status.statuses.flatMap(\.tokenUses), by: \.credential)
        return reports.compactMapValues { TokenUsage($0, isComplete: isComplete) }
    }

    var isInUse: Bool { !isRevoked && (connections > 0 || ageMilliseconds ?? .max < Self.recentMilliseconds) }

    var text: String {
        if isRevoked { return "revoked" }
        guard let ageMilliseconds else { return "not seen" }
        let open = connections == 0 ? "" : ", \(connections) connection\(connections == 1 ? "" : "s")"
        let bound = isComplete ? "" : "at most "
        return "\(bound)\(NodeEvent.text(milliseconds: max(1000, ageMilliseconds))) ago\(open)"
    }
}
