package import KVEventLoop
package import KVRedis
package import KVWire

/// The port for the Redis protocol, RESP2 and RESP3. Any node accepts commands for any key, and forwards them if
/// necessary.
package struct RedisPort: Port {
    package let isHTTP2 = false
    let discovery: Discovery
    let layouts = DatabaseLayouts()
    let scripts = ScriptCache()
    /// Called when the port itself refuses a command because of a limit that Redis lacks.
    let onLimit: @Sendable (ExceededLimit.Kind) -> Void

    /// - Parameter topology: returns the nodes of the shard that has a key. Any thread may call it.
    package init(
        onLimit: @escaping @Sendable (ExceededLimit.Kind) -> Void,
        topology: @escaping @Sendable (_ key: [UInt8]) -> RedisTopology
    ) {
        self.onLimit = onLimit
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
