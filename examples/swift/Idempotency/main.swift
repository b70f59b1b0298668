// A deposit that counts once, however often it is sent: swift run example-idempotency ACCOUNT AMOUNT KEY
import ShardKV

func deposit(_ store: any KeyValueStore, account: String, amount: Int64, key: String) async throws -> String {
    let (balance, request) = ("{\(account)}:balance", "{\(account)}:request:\(key)")
    let outcome = try await store.transact(
        if: [.absent(request)],
        then: [.increment(balance, by: amount), .set(request, "\(amount)", ttl: .seconds(86_400))],
        otherwise: [.get(request)]
    )
    if outcome.succeeded { return "deposited, the balance is \(outcome.results[0].counter)" }
    let isSame = outcome.results[0].value == Array("\(amount)".utf8)
    return isSame ? "already done" : "refused, the key was used for another amount"
}

let arguments = CommandLine.arguments
if arguments.count == 4, let amount = Int64(arguments[2]) {
    // Reads SHARDKV_URL or SHARDKV_SHARDMAP, SHARDKV_TLS_CA and SHARDKV_TOKEN.
    var configuration = try ShardKVClient.Configuration()
    configuration.timeout = .seconds(10)
    let client = try ShardKVClient(configuration: configuration)
    print(try await deposit(client, account: arguments[1], amount: amount, key: arguments[3]))
    await client.close()
} else {
    print("usage: example-idempotency ACCOUNT AMOUNT KEY")
}
