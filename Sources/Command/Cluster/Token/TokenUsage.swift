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

    /// Returns nil if there are no reports. They need the permission administer, and a node that lists the credential.
    init?(_ reports: [TokenUse]) {
        if reports.isEmpty { return nil }
        ageMilliseconds = reports.map(\.ageMilliseconds).filter { $0 > 0 }.min()
        connections = reports.reduce(0) { $0 + $1.connections }
        isRevoked = reports.contains(where: \.isRevoked)
    }

    /// The usage of each credential that a node reports, by its `TokenDigest.id`.
    static func byCredential(in statuses: [GetStatusResponse]) -> [UInt64: TokenUsage] {
        Dictionary(grouping: statuses.flatMap(\.tokenUses), by: \.credential).compactMapValues(TokenUsage.init)
    }

    var isInUse: Bool { !isRevoked && (connections > 0 || ageMilliseconds ?? .max < Self.recentMilliseconds) }

    var text: String {
        if isRevoked { return "revoked" }
        guard let ageMilliseconds else { return "not seen" }
        let open = connections == 0 ? "" : ", \(connections) connection\(connections == 1 ? "" : "s")"
        return "\(NodeEvent.text(milliseconds: max(1000, ageMilliseconds))) ago\(open)"
    }
}
