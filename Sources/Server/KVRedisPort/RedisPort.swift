package import KVEventLoop
package import KVWire

/// The port for the Redis protocol, RESP2 and RESP3. Any node accepts commands for any key, and forwards them if
/// necessary.
package struct RedisPort: Port {
    package let isHTTP2 = false
    let discovery: Discovery
    let layouts = DatabaseLayouts()
    let scripts = ScriptCache()
    let largeCommands = LargeCommandPacer()

    /// - Parameter topology: returns the nodes of the shard that has a key. Any thread may call it.
    package init(topology: @escaping @Sendable (_ key: [UInt8]) -> RedisTopology) {
        discovery = Discovery(topology)
    }

    package func makeSession(
        connection: UInt64,
        authenticator: (any Authenticator)?,
        configuration: ServerConfiguration
    ) -> any PortSession {
        RedisSession(
            Client(number: connection, port: self, limit: configuration.requestLimit, authenticator: authenticator),
            configuration
        )
    }
}
