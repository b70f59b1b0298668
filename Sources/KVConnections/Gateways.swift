package import KVWire

/// The addresses that the user gave, such as a forwarded port or a load balancer. Any node may answer there, and it
/// routes the requests for nodes whose own addresses cannot be reached.
package struct Gateways: Sendable {
    /// By their text, `host:port`.
    package var addresses: [String: NodeEndpoint]
    /// The nodes' own addresses are never tried.
    package var isForced: Bool

    package init(addresses: [String: NodeEndpoint] = [:], isForced: Bool = false) {
        self.addresses = addresses
        self.isForced = isForced
    }
}

/// A request about one particular node. A gateway relays it to the node that it names.
package protocol RelayedRequest: RequestMessage {
    mutating func address(to name: String)
}

extension GetStatusRequest: RelayedRequest { package mutating func address(to name: String) { node = name } }
extension GetTopRequest: RelayedRequest { package mutating func address(to name: String) { node = name } }
extension RecoverRequest: RelayedRequest { package mutating func address(to name: String) { recipient = name } }

extension RequestMessage {
    /// The request as a gateway gets it.
    func relayed(to node: String) -> Self {
        guard var request = self as? any RelayedRequest else { return self }
        request.address(to: node)
        return request as! Self
    }
}
