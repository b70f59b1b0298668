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

    /// - Parameter client: the client to run, which is closed when the service stops.
    public init(_ client: ShardKVClient) { self.client = client }

    /// Runs `ShardKVClient.run` until the task is cancelled or a graceful shutdown begins.
    /// - Throws: nothing. `Service` requires the signature.
    public func run() async throws {
        try await cancelWhenGracefulShutdown { try await client.run() }
    }
}
