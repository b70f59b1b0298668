import ShardKV
import Testing

struct URLTests {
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
