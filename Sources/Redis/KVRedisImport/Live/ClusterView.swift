import KVOperations
import KVWire

/// What one node of a Redis Cluster replies to CLUSTER NODES.
struct ClusterView {
    struct Node {
        let id: String
        /// Nil if the node has no known address.
        let endpoint: Endpoint?
        var slots: [ClosedRange<Int>] = []
    }

    private(set) var nodes: [Node] = []
    private(set) var ownSlots: [ClosedRange<Int>] = []
    private var move: String?

    init(of server: SourceServer, at address: SourceAddress) throws {
        for line in try server.require(command("CLUSTER", "NODES")).text.split(whereSeparator: \.isNewline) {
            let words = line.split(separator: " ")
            guard words.count >= 8 else { continue }
            let isOwn = words[2].hasPrefix("myself")
            let endpoint = Self.endpoint(words[1], prefersName: address.tls != nil)
            var node = Node(id: String(words[0]), endpoint: endpoint ?? (isOwn ? address.endpoint : nil))
            for word in words[8...] {
                if word.hasPrefix("[") {
                    move = "slot \(word.dropFirst().prefix { $0 != "-" }) is moving at \(server.name)"
                    continue
                }
                let ends = word.split(separator: "-").compactMap { Int($0) }
                guard let first = ends.first, let last = ends.last, first <= last, last < RedisPartition.slotCount
                else { throw CommandFailure("\(server.name): its reply to CLUSTER NODES is malformed") }
                node.slots.append(first...last)
            }
            if isOwn { ownSlots = node.slots }
            nodes.append(node)
        }
    }

    /// Throws while a slot moves from or to the server, because its keys are then spread over two nodes.
    func requireSettled() throws {
        guard let move else { return }
        throw Interruption(
            "\(move): let the resharding finish, or repair it with redis-cli --cluster fix",
            refusesSwitch: true
        )
    }

    /// The nodes that have slots, in the order of their ids.
    var owners: [Node] { nodes.filter { !$0.slots.isEmpty }.sorted { $0.id < $1.id } }

    func agrees(with other: ClusterView) -> Bool {
        owners.elementsEqual(other.owners) { $0.id == $1.id && $0.slots == $1.slots }
    }

    /// Parses `IP:PORT@BUS[,HOSTNAME]`.
    private static func endpoint(_ text: Substring, prefersName: Bool) -> Endpoint? {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false)
        let address = parts[0].prefix { $0 != "@" }
        guard let colon = address.lastIndex(of: ":") else { return nil }
        let host = prefersName && parts.count > 1 && !parts[1].isEmpty ? parts[1] : address[..<colon]
        return Endpoint(String(host), String(address[colon...].dropFirst()))
    }
}
