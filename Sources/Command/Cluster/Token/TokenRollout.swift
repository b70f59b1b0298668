import KVMetadata
import KVOperations
import KVStatus

/// Which nodes have an access list in force, and how its credentials are used.
struct TokenRollout: Encodable {
    private enum CodingKeys: String, CodingKey {
        case nodes, error, complete
    }

    struct Node: Encodable {
        enum State: String, Encodable {
            case current, differs, unknown
        }

        let name: String
        let address: String
        let state: State
        let detail: String

        init(_ node: ClusterStatus.Node, wanted list: AccessList, fingerprint: String) {
            name = node.name
            address = node.address
            switch node.answer.map(\.tokens?.fingerprint) {
            case .success(fingerprint) where node.status.map(list.hasRevocations) == true:
                (state, detail) = (.differs, "lacks a revocation")
            case .success(fingerprint): (state, detail) = (.current, "has these tokens")
            case .success(""): (state, detail) = (.differs, "runs without --tokens")
            case .success(nil):
                (state, detail) = (
                    .unknown, "may lack these tokens: its release does not report which tokens it has loaded"
                )
            case .success: (state, detail) = (.differs, "still has other tokens")
            case .failure(let failure): (state, detail) = (.unknown, "may lack these tokens: \(failure.message)")
            }
        }
    }

    /// How long a node may need to notice a new file.
    private static let patience = Duration.seconds(3)

    private(set) var nodes: [Node] = []
    /// Why no node could be asked.
    private(set) var error: String?
    private(set) var complete = false
    private var usages: [UInt64: TokenUsage] = [:]

    init(of list: AccessList, _ options: ClientOptions) async {
        let fingerprint = list.fingerprint
        @Sendable func compare(_ node: ClusterStatus.Node) -> Node {
            Node(node, wanted: list, fingerprint: fingerprint)
        }
        do {
            let status = try await options.withSession { session throws(CommandFailure) in
                var reader = try await StatusReader(session, waitingUntil: nil, note: StandardStream.note)
                let end = ContinuousClock.now + Self.patience
                while true {
                    let isLast = ContinuousClock.now >= end
                    let status = await reader.ask()
                    let differs = status.nodes.contains { compare($0).state == .differs }
                    if isLast || !differs { return status }
                    try? await Task.sleep(for: .milliseconds(250))
                }
            }
            nodes = status.nodes.map(compare)
            usages = TokenUsage.byCredential(in: status)
            complete = nodes.allSatisfy { $0.state == .current }
        } catch { self.error = error.message }
    }

    /// Returns nil if nothing is known about the credential's use.
    func usage(of credential: AccessList.Credential) -> TokenUsage? { usages[credential.digest.id] }

    var text: String {
        let current = nodes.filter { $0.state == .current }.map(\.name)
        var lines = current.isEmpty ? [] : ["the token file is in effect on \(current.listed)"]
        lines += nodes.filter { $0.state != .current }.map { "! \($0.name) (\($0.address)) \($0.detail)" }
        if let error { lines.append("! any host may lack these tokens, because no node could be queried: \(error)") }
        if !complete { lines.append("run shardkv setup install FOLDER, or copy the file to each host that lacks it") }
        return lines.map { $0.onOneLine + "\n" }.joined()
    }
}
