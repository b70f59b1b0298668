import KVCore
import KVMetadata
import KVNode
import KVShardMap

/// Asks the other nodes for their revocations while this process has not registered, and so sends no heartbeats. They
/// may know some that the registry has lost, or has not been told yet.
struct PeerRevocations: Sendable {
    private static let timeoutMilliseconds: UInt32 = 500

    let node: Node
    let peers: [String: NodeAddress]
    let environment: ServerEnvironment

    func ask() async {
        await withTaskGroup(of: Void.self) { group in
            for (peer, address) in peers { group.addTask { await ask(peer, at: address) } }
        }
    }

    func askUntilCancelled() async {
        while (try? await Task.sleep(for: .seconds(1))) != nil { await ask() }
    }

    private func ask(_ peer: String, at address: NodeAddress) async {
        await withCheckedContinuation { continuation in
            let timeout = Self.timeoutMilliseconds
            environment.send(node.revocationsRequest, to: peer, at: address, timeoutMilliseconds: timeout) { result in
                if case .success(let answer) = result { node.takeRevocations(of: answer, from: peer) }
                continuation.resume()
            }
        }
    }
}
