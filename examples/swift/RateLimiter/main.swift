// Allows each user some requests an hour: swift run example-rate-limiter USER LIMIT
import ShardKV

func admit(_ store: any KeyValueStore, user: String, limit: Int64) async throws -> String {
    let used = try await store.increment("rate:\(user)", limit: limit, ttl: .seconds(3600))
    if used.isRefused { return "refused, try again in \((used.ttl?.components.seconds ?? 0) + 1) s" }
    return "allowed, \(limit - used.counter) left"
}

let arguments = CommandLine.arguments
if arguments.count == 3, let limit = Int64(arguments[2]) {
    // Reads SHARDKV_URL or SHARDKV_SHARDMAP, SHARDKV_TLS_CA and SHARDKV_TOKEN.
    var configuration = try ShardKVClient.Configuration()
    configuration.timeout = .seconds(10)
    let client = try ShardKVClient(configuration: configuration)
    print(try await admit(client, user: arguments[1], limit: limit))
    await client.close()
} else {
    print("usage: example-rate-limiter USER LIMIT")
}
