import KVMetadata
import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVWire
import ShardKV

/// The answers of all nodes to GetTop, added up. Keys are quoted as in the shell, and shares are from 0 to 1.
/// A Redis key has its own name, and the number of its database.
struct TopReport: Encodable {
    typealias Answer = (node: String, result: Result<GetTopResponse, ShardKVError>)

    struct Key: Encodable {
        let database: Int?
        let key: String
        let requestsPerSecond: Double
        let writesPerSecond: Double
        let share: Double
    }

    struct Client: Encodable {
        let token: String
        let address: String
        let requestsPerSecond: Double
        let share: Double
        /// The seconds that event loops spend on the client in each second.
        let loopShare: Double
    }

    struct Prefix: Encodable {
        let database: Int?
        let prefix: String
        let bytes: Int
        let share: Double
    }

    struct SlowRequest: Encodable {
        let ageMilliseconds: UInt64
        let durationMilliseconds: UInt64
        let waitedFor: String
        let node: String
        let method: String
        let token: String
        let address: String
        let database: Int?
        let key: String

        /// Whether it has kept its event loop busy, and has not only waited.
        var isCulprit: Bool { waitedFor == "itself" }
    }

    struct FailedScript: Encodable {
        let sha: String
        let limit: String
        let database: Int?
        let key: String
    }

    struct Failure: Encodable {
        let node: String
        let error: String
    }

    let requestsPerSecond: Double
    let recordBytes: Int
    let keys: [Key]
    let clients: [Client]
    let prefixes: [Prefix]
    /// The recent slow requests: the culprits and then the others, each newest first.
    let slowRequests: [SlowRequest]
    let failedScripts: [FailedScript]
    /// The nodes that returned no figures, and so are missing from the totals.
    let failures: [Failure]
    /// Whether keys are left out, because the caller may not read them.
    let hidesKeys: Bool

    /// - Parameter rows: the maximum length of each list.
    init(_ answers: [Answer], rows: Int) {
        let tops = answers.compactMap { try? $0.result.get() }
        let rate = tops.sum(\.requestsPerSecond)
        requestsPerSecond = rate
        hidesKeys = tops.contains(where: \.hidesKeys)
        recordBytes = Int(clamping: tops.sum(\.recordBytes))
        keys = Dictionary(grouping: tops.flatMap(\.keys), by: \.hash).values.map { parts in
            let sum = parts.sum(\.requestsPerSecond)
            return Key(
                database: Self.database(parts[0].key),
                key: Self.text(parts[0].key),
                requestsPerSecond: sum,
                writesPerSecond: parts.sum(\.writesPerSecond),
                share: sum / rate
            )
        }.largest(rows, by: \.share)
        clients = Dictionary(grouping: tops.flatMap(\.clients)) { [$0.token, $0.address] }.map { name, parts in
            let sum = parts.sum(\.requestsPerSecond)
            return Client(
                token: name[0],
                address: name[1],
                requestsPerSecond: sum,
                share: rate > 0 ? sum / rate : 0,
                loopShare: parts.sum(\.loopShare)
            )
        }.sorted { $0.share > $1.share }.largest(rows, by: \.loopShare)
        prefixes = Self.prefixes(tops.flatMap(\.prefixes), of: recordBytes).largest(rows, by: \.share)
        let slow = answers.flatMap { node, result in
            ((try? result.get())?.slowRequests ?? []).map {
                SlowRequest(
                    ageMilliseconds: $0.ageMilliseconds,
                    durationMilliseconds: $0.durationMilliseconds,
                    waitedFor: $0.waitedFor,
                    node: node,
                    method: $0.method,
                    token: $0.token,
                    address: $0.address,
                    database: Self.database($0.key),
                    key: Self.text($0.key)
                )
            }
        }.sorted { $0.ageMilliseconds < $1.ageMilliseconds }
        slowRequests = Array(slow.filter(\.isCulprit).prefix(rows)) + slow.filter { !$0.isCulprit }.prefix(rows)
        failedScripts = tops.flatMap(\.failedScripts).map {
            FailedScript(sha: $0.sha, limit: $0.limit, database: Self.database($0.key), key: Self.text($0.key))
        }
        failures = answers.compactMap { node, result in
            guard case .failure(let error) = result else { return nil }
            return Failure(node: node, error: "\(error.code): \(error.replicaFailures.first?.message ?? error.message)")
        }
    }

    /// Adds up the memory by prefix. A prefix is omitted if a longer one accounts for at least 95 % of its memory.
    private static func prefixes(_ parts: [GetTopResponse.Prefix], of totalBytes: Int) -> [Prefix] {
        let sizes = Dictionary(parts.map { ($0.prefix, Int(clamping: $0.bytes)) }, uniquingKeysWith: +)
        return sizes.filter { prefix, bytes in
            !sizes.contains { $0.key != prefix && $0.key.starts(with: prefix) && $0.value >= bytes - bytes / 20 }
        }.map {
            Prefix(database: database($0), prefix: text($0), bytes: $1, share: min(1, Double($1) / Double(totalBytes)))
        }
    }

    private static func database(_ record: [UInt8]) -> Int? {
        RedisPartition(ofRecord: record)?.database ?? DatabaseTag.database(ofSlotPrefix: record)
    }

    private static func text(_ record: [UInt8]) -> String {
        var key = record
        if database(record) != nil { key = RedisKey(record: record)?.name ?? [] }
        switch record.withUnsafeBytes(RecordGroup.init)?.kind {
        case .message: return "(messages)"
        case .script: return "(scripts)"
        case .structure where record.last != UInt8(ascii: "}"), .marker: return "(internal records)"
        default: return key.isEmpty ? "" : String(decoding: Quoting.reply(key), as: UTF8.self)
        }
    }

    var text: String {
        func whole(_ number: Double) -> String { "\(Int(number.rounded()))" }
        func percent(_ share: Double) -> String { (100 * share).fixed(decimals: 1) + " %" }
        func name(_ key: String, _ database: Int?) -> String {
            guard let database else { return key }
            return key.isEmpty ? "database \(database)" : "database \(database): \(key)"
        }
        func section(_ title: String, _ header: [String], _ rows: [[String]]) -> String {
            var table = TextTable(header: header)
            for row in rows { table.append(row) }
            return rows.isEmpty ? "\(title): none\n" : "\(title)\n\(table.text)"
        }
        let keyRows = keys.map {
            [percent($0.share), whole($0.requestsPerSecond), whole($0.writesPerSecond), name($0.key, $0.database)]
        }
        let clientRows = clients.map { [percent($0.loopShare), whole($0.requestsPerSecond), $0.token, $0.address] }
        let prefixRows = prefixes.map {
            [percent($0.share), ByteSize(bytes: $0.bytes).description, name($0.prefix, $0.database)]
        }
        let slowRows: [[String]] = slowRequests.map {
            [
                "\($0.ageMilliseconds / 1000) s", "\($0.durationMilliseconds) ms", $0.waitedFor, $0.node, $0.token,
                $0.address, $0.method, name($0.key, $0.database),
            ]
        }
        let scriptRows = failedScripts.map { [$0.sha, $0.limit, name($0.key, $0.database)] }
        let scripts =
            scriptRows.isEmpty ? "" : "\n" + section("Failed scripts", ["script", "limit", "key"], scriptRows)
        let note = hidesKeys ? "note: keys are left out, because this token lacks the permission read\n" : ""
        return note
            + [
                failures.map { "! \($0.node) is not counted: \($0.error)\n" }.joined()
                    + "\(whole(requestsPerSecond)) requests/s, \(ByteSize(bytes: recordBytes)) of records\n",
                section("Hot keys", ["share", "requests/s", "writes/s", "key"], keyRows),
                section("Busy clients", ["of a loop", "requests/s", "token", "address"], clientRows),
                section("Memory by prefix", ["share", "memory", "prefix"], prefixRows),
                section(
                    "Slow requests",
                    ["ago", "took", "waited for", "node", "token", "address", "command", "key"],
                    slowRows
                ),
            ].joined(separator: "\n") + scripts
    }
}

extension Array {
    fileprivate func sum<Number: AdditiveArithmetic>(_ part: (Element) -> Number) -> Number {
        reduce(.zero) { $0 + part($1) }
    }

    fileprivate func largest(_ count: Int, by size: (Element) -> Double) -> [Element] {
        Array(sorted { size($0) > size($1) }.prefix(count))
    }
}
