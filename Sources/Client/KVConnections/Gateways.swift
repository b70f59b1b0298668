package import KVShardMap
internal import KVWire

/// The bootstrap addresses that the user gave, such as a forwarded port or a load balancer. Any node may answer at such
/// an address. That node routes the requests for nodes whose own addresses cannot be reached.
package struct Gateways: Sendable {
    /// The gateways' endpoints, keyed by their `host:port` text.
    package var addresses: [String: NodeAddress]
    /// Whether all requests go through the gateways, without trying the nodes' own addresses.
    package var isForced: Bool

    package init(addresses: [String: NodeAddress] = [:], isForced: Bool = false) {
        self.addresses = addresses
        self.isForced = isForced
    }
}

extension RequestMessage {
    /// Returns the request addressed to `node` if it is a `RelayedRequest`, and unchanged otherwise.
    func relayed(to node: String) -> Self {
        guard var request = self as? any RelayedRequest else { return self }
        request.address(to: node)
        return request as! Self
    }
}
