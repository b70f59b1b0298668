public import ServiceLifecycle
public import ShardKV

/// Runs a client as a part of a `ServiceGroup`.
///
/// ```swift
/// let group = ServiceGroup(services: [ShardKVService(client), application], logger: logger)
/// try await group.run()
/// ```
public struct ShardKVService: Service {
    private let client: ShardKVClient

    /// - Parameter client: it is closed when the service ends.
    public init(_ client: ShardKVClient) { self.client = client }

    /// As `ShardKVClient.run`, and also ends at a graceful shutdown.
    /// - Throws: nothing. `Service` requires the signature.
    public func run() async throws {
        try await cancelWhenGracefulShutdown { try await client.run() }
    }
}
