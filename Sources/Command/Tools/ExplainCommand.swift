import ArgumentParser
import KVClient
import KVCore
import KVOperations
import KVShardMap
import KVStatus
import KVWire
import ShardKV

struct ExplainCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain",
        abstract: "Show where a key is stored, and which node would serve a read.",
        discussion: """
            Shows the key's shard, the shard's replicas, and the record on each replica. The command sends a few \
            requests to each replica to measure latency. A replica that is reachable only through another node has the \
            state `routed`, and shows the record that a normal read returns.

            EXAMPLES
              shardkv explain greeting
              shardkv explain session:17 --database 0
            """
    )

    /// The number of reads sent to each replica to measure its latency.
    private static let samples = 5

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var json: JSONOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        try await options.withSession { session throws(CommandFailure) in
            _ = try await session.shardMap()
            let (text, failure): (String, CommandFailure?)
            do throws(ShardKVError) {
                let access = KeyValueAccess(session, database: database.number)
                let record = try await access.record(of: RawArgument.bytes(of: key))
                (text, failure) = try await explain(session.client, record)
            } catch { throw CommandFailure(error) }
            try StandardStream.output.write(text)
            if let failure { throw failure }
        }
    }

    /// Queries the key's replicas, and returns the report and a failure if no replica could read the key.
    private func explain(
        _ client: ShardKVClient,
        _ key: [UInt8]
    ) async throws(ShardKVError) -> (String, CommandFailure?) {
        let replicas = try await client.explain(key, timeout: options.timeouts.plain).replicas
        var records: [String: Result<GetResponse, ShardKVError>] = [:]
        for replica in replicas {
            for _ in 0..<Self.samples {
                let record = await ask(client, key, replica.node)
                records[replica.node] = record
                if case .failure = record { break }
            }
        }
        let explanation = try await client.explain(key, timeout: options.timeouts.plain)
        let map = try await client.fetchShardMap(timeout: options.timeouts.plain)
        let failure = Self.failure(of: replicas.compactMap { records[$0.node] })
        let routed = Set(records.keys.filter(client.isRouted))
        if json.isOn {
            let document = Document(explanation, map, records, routed: routed)
            return (String(decoding: document.jsonLine, as: UTF8.self), failure)
        }
        return (text(explanation, map, records, routed: routed), failure)
    }

    private static func failure(of records: [Result<GetResponse, ShardKVError>]) -> CommandFailure? {
        let errors: [ShardKVError] = records.compactMap { if case .failure(let error) = $0 { error } else { nil } }
        guard errors.count == records.count else { return nil }
        if let refusal = errors.first(where: { !$0.isRetryable }) { return CommandFailure(refusal) }
        return CommandFailure("no replica of the key answered; shardkv status shows the nodes")
    }

    private func ask(
        _ client: ShardKVClient,
        _ key: [UInt8],
        _ node: String
    ) async -> Result<GetResponse, ShardKVError> {
        var request = GetRequest(key: key, withMetadata: true, metadataOnly: true, staleAllowed: true)
        do throws(ShardKVError) {
            return .success(try await client.send(request, to: node, timeout: options.timeouts.plain))
        } catch {
            guard client.isRouted(node) else { return .failure(error) }
        }
        request.staleAllowed = false
        do throws(ShardKVError) {
            return .success(try await client.read(request, ReadOptions(timeout: options.timeouts.plain)))
        } catch { return .failure(error) }
    }

    private func text(
        _ explanation: Explanation,
        _ map: ShardMap,
        _ records: [String: Result<GetResponse, ShardKVError>],
        routed: Set<String>
    ) -> String {
        let hash = String(explanation.hash, radix: 16)
        var text = """
            hash   0x\(String(repeating: "0", count: 8 - hash.count))\(hash)
            shard  \(explanation.shard) of \(map.numShards)
            map    \(explanation.mapMembers.joined(separator: ", "))\n
            """
        if let view = explanation.view {
            let members = view.members.map(\.node) + view.joining.map { "\($0.node) (joins)" }
            text += "view   \(view.number): \(members.joined(separator: ", ")); the first is the primary\n"
        } else {
            text += "view   unknown: no server has sent one\n"
        }
        var table = TextTable(header: ["REPLICA", "ADDRESS", "RECORD", "VERSION", "TTL", "LATENCY", "STATE"])
        for replica in explanation.replicas {
            let address = explanation.view?.members.first { $0.node == replica.node }.map { "\($0.address):\($0.port)" }
            table.append(
                [replica.node, map.nodes[replica.node]?.description ?? address ?? "?"]
                    + Self.cells(of: records[replica.node]) + [
                        replica.latencyMicroseconds == 0
                            ? "-" : "\((replica.latencyMicroseconds / 1000).fixed(decimals: 2))ms",
                        replica.ejectedMilliseconds.map { "ejected for \($0)ms" }
                            ?? (routed.contains(replica.node) ? "routed" : "healthy"),
                    ]
            )
        }
        let order = explanation.order.joined(separator: ", then ")
        return text + "\n" + table.text + "\nnext   \(order): \(Self.reason(explanation))\n"
    }

    private static func cells(of record: Result<GetResponse, ShardKVError>?) -> [String] {
        switch record {
        case nil: return ["-", "-", "-"]
        case .failure(let error): return ["\(error.code)", "-", "-"]
        case .success(let response):
            guard response.wasFound else { return ["none", "-", "-"] }
            let ttl = response.ttlMillisecondsRemaining
            return ["live", "\(response.version)", ttl == 0 ? "none" : "\(ttl)ms"]
        }
    }

    private static func reason(_ explanation: Explanation) -> String {
        guard let next = explanation.replicas.first(where: { $0.node == explanation.order.first }) else {
            return "no other choice"
        }
        if explanation.replicas.count == 1 { return "the only replica" }
        let left = explanation.replicas.filter { $0.ejectedMilliseconds != nil && $0.node != next.node }.map(\.node)
        let cost =
            "cost \((next.cost / 1000).fixed(decimals: 2)) = latency in ms × (1 + \(next.inFlight) in flight + load \(next.load))"
        return "the cheaper of two random replicas, \(cost)"
            + (left.isEmpty ? "" : "; \(left.joined(separator: ", ")) is ejected")
    }
}

/// What `explain --json` prints.
private struct Document: Encodable {
    struct Replica: Encodable {
        let node: String
        let address: String?
        let routed: Bool
        let latencyUs: Int
        let ejectedMs: UInt64?
        var record: KeyDocument?
        var error: String?
    }

    let hash: UInt32
    let shard: Int
    let mapMembers: [String]
    let view: String?
    let joining: [String]
    /// The shard's replicas. The primary comes first if a server has reported which one it is.
    let replicas: [Replica]
    let readOrder: [String]

    init(
        _ explanation: Explanation,
        _ map: ShardMap,
        _ records: [String: Result<GetResponse, ShardKVError>],
        routed: Set<String>
    ) {
        hash = explanation.hash
        shard = explanation.shard
        mapMembers = explanation.mapMembers
        view = explanation.view.map { "\($0.number)" }
        joining = explanation.view?.joining.map(\.node) ?? []
        readOrder = explanation.order
        replicas = explanation.replicas.map { known in
            var replica = Replica(
                node: known.node,
                address: map.nodes[known.node]?.description,
                routed: routed.contains(known.node),
                latencyUs: Int(known.latencyMicroseconds),
                ejectedMs: known.ejectedMilliseconds
            )
            switch records[known.node] {
            case nil: break
            case .failure(let error): replica.error = "\(error)"
            case .success(let response):
                let entry = Entry(response)
                replica.record = KeyDocument(key: nil, version: entry?.version, ttl: entry?.ttl, found: entry != nil)
            }
            return replica
        }
    }
}
