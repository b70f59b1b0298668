import ArgumentParser
import KVOperations
import ShardKV

/// The option that makes a command a replicating client.
struct ReplicateOption: ParsableArguments {
    @Flag(
        name: .customLong("replicate"),
        help: """
            Send each write directly to all replicas. This saves one of four network hops, which reduces latency \
            across zones.
            """
    )
    var isOn = false

    func check(_ options: ClientOptions) throws {
        if isOn, options.node != nil { throw ValidationError("--replicate cannot be combined with --node") }
    }

    func apply(to configuration: inout ShardKVClient.Configuration) { configuration.replicatesWrites = isOn }

    /// Fetches the key's replicas, because a client sends its writes to the primary alone until it knows them.
    func prepare(_ access: KeyValueAccess, for key: [UInt8], _ options: ClientOptions) async throws {
        if isOn { _ = try await access.client.explain(access.record(of: key), timeout: options.timeouts.plain) }
    }
}
