import ShardKV
import Testing

struct URLTests {
    @Test(arguments: ["", ".example", "\0", String(repeating: "a", count: 256)])
    func aServerNameMustNameOneHost(name: String) {
        let error = #expect(throws: ShardKVError.self) { _ = try ShardKVClient.TLS(serverName: name).options() }
        #expect(error?.message.contains("server name") == true)
    }

    @Test func argumentsWinOverVariables() throws {
        let values = ["SHARDKV_URL": "shardkv://a", "SHARDKV_TLS_CA": "a.pem", "SHARDKV_TLS_KEY": "a.key"]
        let variables = ClientVariables { values[$0] ?? "" }
        let implicit = try ShardKVClient.Configuration(url: nil, ca: nil, token: nil, variables: variables)
        let explicit = try ShardKVClient.Configuration(
            url: "shardkv://b",
            ca: "b.pem",
            token: nil,
            variables: variables
        )
        #expect(implicit.tls == ShardKVClient.TLS(authorities: "a.pem", key: "a.key"))
        #expect(explicit.tls == ShardKVClient.TLS(authorities: "b.pem", key: "a.key"))
        guard case .servers(["a:9000"], _) = implicit.shardMap, case .servers(["b:9000"], _) = explicit.shardMap else {
            throw CancellationError()
        }
        let error = #expect(throws: ShardKVError.self) { try ClientVariables { _ in "secret" }.token() }
        #expect(error?.message.hasPrefix("SHARDKV_TOKEN: invalid token") == true)
    }

    @Test(arguments: [
        ("shardkv://a:1,b:2", ["a:1", "b:2"]), ("SHARDKV://a/", ["a:9000"]),
        ("shardkv://a?routed=false", ["a:9000"]), ("shardkv://[::1],[::2]:7", ["[::1]:9000", "[::2]:7"]),
    ])
    func aURLNamesServers(url: String, expected: [String]) throws {
        guard case .servers(let servers, false) = try ShardMapSource(url: url) else { throw CancellationError() }
        #expect(servers == expected)
    }

    @Test(arguments: [
        "", "a:1", "redis://a:1", "shardkv://", "shardkv://a,", "shardkv://a:x", "shardkv://a/0",
        "shardkv://u:secret@a", "shardkv://a?routed=yes", "shardkv://?routed=true",
    ])
    func otherTextIsRefusedAndNotShown(url: String) {
        let error = #expect(throws: ShardKVError.self) { try ShardMapSource(url: url) }
        #expect(error?.code == .invalidArgument && error?.message.contains("secret") == false)
    }
}
