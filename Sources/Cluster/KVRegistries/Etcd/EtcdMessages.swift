internal import KVRegistry

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The messages of etcd's JSON interface (version 3.4 or later) that the registry needs, for the keys below one prefix.
///
/// That interface encodes bytes in Base64, and 64-bit numbers as strings.
struct EtcdMessages {
    let prefix: String

    private struct Keys: Encodable {
        var key: Data
        var rangeEnd: Data?
        var minModRevision: String?
        var sortOrder: String?
        var sortTarget: String?
        var startRevision: String?
        var keysOnly: Bool?
        var serializable: Bool?
    }

    private struct Transaction: Encodable {
        struct Comparison: Encodable {
            let key: Data
            let target = "MOD"
            let result: String
            let modRevision: String
        }

        struct Operation: Encodable {
            var requestTxn: Transaction?
            var requestPut: EtcdAnswer.Pair?
            var requestRange: Keys?
        }

        var compare: [Comparison]
        var success: [Operation]
        var failure: [Operation]?
    }

    /// A request for the revision of one key. With nil, it reads a key that does not exist.
    func read(_ name: String?) -> String { Self.json(Keys(key: key(name ?? ""), keysOnly: true)) }

    /// A serializable read, which a member serves without contacting the leader.
    var localRead: String { Self.json(Keys(key: key(""), keysOnly: true, serializable: true)) }

    /// A transaction that tests whether etcd accepts writes. Its condition is always false, so it only reads the key's
    /// revision, like `read`.
    func trialWrite(reading name: String?) -> String {
        Self.json(
            Transaction(
                compare: [compare("", "LESS", 0)],
                success: [.init(requestPut: .init(key: key("")))],
                failure: [.init(requestRange: Keys(key: key(name ?? ""), keysOnly: true))]
            )
        )
    }

    func range(since revision: UInt64) -> String {
        var keys = allKeys
        keys.minModRevision = String(revision + 1)
        keys.sortOrder = "ASCEND"
        keys.sortTarget = "MOD"
        return Self.json(keys)
    }

    func watch(from revision: UInt64) -> String {
        var keys = allKeys
        keys.startRevision = String(revision)
        return Self.json(["create_request": keys])
    }

    /// A transaction with one independent compare-and-set for each change.
    /// - Parameter newest: the newest write that this process has seen. If etcd lacks it, etcd has been rolled back,
    ///   and nothing is written.
    func transaction(_ changes: ArraySlice<RegistryChange>, newest: (key: String, revision: UInt64)?) -> String {
        let operations = changes.map { change in
            Transaction.Operation(
                requestTxn: Transaction(
                    compare: [compare(change.key, "EQUAL", change.expected)],
                    success: [.init(requestPut: .init(key: key(change.key), value: Data(change.value)))],
                    failure: [.init(requestRange: Keys(key: key(change.key)))]
                )
            )
        }
        let conditions = newest.map { [compare($0.key, "GREATER", $0.revision - 1)] } ?? []
        return Self.json(Transaction(compare: conditions, success: operations))
    }

    private func key(_ name: String) -> Data { Data("\(prefix)/\(name)".utf8) }

    /// The range of all keys below the prefix. It ends at `PREFIX0`, because `0` follows `/` in ASCII.
    private var allKeys: Keys { Keys(key: key(""), rangeEnd: Data("\(prefix)0".utf8)) }

    private func compare(_ name: String, _ result: String, _ revision: UInt64) -> Transaction.Comparison {
        Transaction.Comparison(key: key(name), result: result, modRevision: String(revision))
    }

    /// Encodes a request. Property names become snake case, and the keys of a dictionary stay as they are.
    static func json(_ request: some Encodable) -> String {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        guard let json = try? encoder.encode(request) else { preconditionFailure("text and bytes always encode") }
        return String(decoding: json, as: UTF8.self)
    }

    // MARK: Answers

    func entries(_ answer: EtcdAnswer) -> [RegistryEntry] { answer.kvs?.compactMap(entry) ?? [] }

    /// The outcome of each change, or nil if etcd lacks the last known write and so has been rolled back.
    func outcomes(_ answer: EtcdAnswer) -> [RegistryOutcome]? {
        guard answer.succeeded == true else { return nil }
        return answer.responses?.map { response in
            let own = response.responseTxn
            if own?.succeeded == true { return .written(revision: answer.revision) }
            return .conflict(own?.responses?.first?.responseRange.flatMap { entries($0).first })
        }
    }

    /// The entries in one message of a watch.
    func watched(_ result: EtcdAnswer.Watched) -> [RegistryEntry] {
        result.events?.compactMap { $0.kv.flatMap(entry) } ?? []
    }

    private func entry(_ pair: EtcdAnswer.Pair) -> RegistryEntry? {
        guard let revision = pair.modRevision.flatMap({ UInt64($0) }) else { return nil }
        let name = String(decoding: pair.key.dropFirst(prefix.utf8.count + 1), as: UTF8.self)
        return RegistryEntry(key: name, value: Array(pair.value ?? Data()), revision: revision)
    }
}
