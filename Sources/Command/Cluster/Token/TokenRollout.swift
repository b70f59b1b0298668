import KVMetadata
import KVOperations
import KVStatus

/// Which nodes have an access list in force.
struct TokenRollout: Encodable {
    struct Node: Encodable {
        enum State: String, Encodable {
            case current, differs, unknown
        }

        let name: String
        let address: String
        let state: State
        let detail: String

        init(_ node: ClusterStatus.Node, wanted fingerprint: String) {
            name = node.name
            address = node.address
            switch node.answer.map(\.tokens?.fingerprint) {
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

    init(of list: AccessList, _ options: ClientOptions) async {
        let fingerprint = list.fingerprint
        do {
            nodes = try await options.withSession { session throws(CommandFailure) in
                var reader = try await StatusReader(session, waitingUntil: nil, note: StandardStream.note)
                let end = ContinuousClock.now + Self.patience
                while true {
                    let isLast = ContinuousClock.now >= end
                    let nodes = await reader.ask().nodes.map { Node($0, wanted: fingerprint) }
                    if isLast || !nodes.contains(where: { $0.state == .differs }) { return nodes }
                    try? await Task.sleep(for: .milliseconds(250))
                }
            }
            complete = nodes.allSatisfy { $0.state == .current }
        } catch { self.error = error.message }
    }

    var text: String {
        let current = nodes.filter { $0.state == .current }.map(\.name)
        var lines = current.isEmpty ? [] : ["the token file is in effect on \(current.listed)"]
        lines += nodes.filter { $0.state != .current }.map { "! \($0.name) (\($0.address)) \($0.detail)" }
        if let error { lines.append("! any host may lack these tokens, because no node could be queried: \(error)") }
        if !complete { lines.append("run shardkv setup install FOLDER, or copy the file to each host that lacks it") }
        return lines.map { $0.onOneLine + "\n" }.joined()
    }
}
