// KVConnections provides the Swift client's connections, on SwiftNIO. A connection carries many concurrent requests to
// one node, and handles TLS, authentication and timeouts. Choosing nodes and retrying requests is left to KVClient.
//
// Start with `NodeConnections`, which sends a request to a node by its name.
