internal import KVCore
internal import KVShardMap

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The fields that the registry needs from any etcd response or error. etcd omits fields that have their default value.
struct EtcdAnswer: Sendable {
    struct Member: Sendable {
        fileprivate let json: JSONValue

        var id: String { json["ID"]?.text ?? "" }
        var name: String? { json["name"]?.text }
        var peerURLs: [String] { json.list("peerURLs").compactMap(\.text) }
        var isLearner: Bool { json["isLearner"] == .boolean(true) }

        /// Where the member serves clients, or empty if it has never started.
        var endpoints: [NodeAddress] {
            json.list("clientURLs").compactMap(\.text).compactMap(EtcdAddress.endpoint(ofURL:))
        }
    }

    struct Pair {
        let key: [UInt8]
        let value: [UInt8]
        let revision: UInt64

        fileprivate init?(_ json: JSONValue) {
            guard let key = json["key"]?.bytes, let revision = json["mod_revision"]?.integer else { return nil }
            self.key = key
            self.revision = revision
            value = json["value"]?.bytes ?? []
        }
    }

    /// One message of a watch.
    struct Watched {
        fileprivate let json: JSONValue

        var pairs: [Pair] { json.list("events").compactMap { $0["kv"].flatMap { Pair($0) } } }
        var hasDeletion: Bool { json.list("events").contains { $0["type"]?.text == "DELETE" } }
        /// Whether the watch has ended, for example because its revision was compacted.
        var isCancelled: Bool { json["canceled"] == .boolean(true) }
    }

    private let json: JSONValue

    /// Returns nil if the bytes are not a JSON object.
    static func decoding(_ bytes: some Sequence<UInt8>) -> EtcdAnswer? {
        guard let json = try? JSONParser.parse(Array(bytes)), case .object = json else { return nil }
        return EtcdAnswer(json: json)
    }

    /// The revision of the whole etcd store.
    var revision: UInt64 { json["header"]?["revision"]?.integer ?? 0 }
    /// The Raft term of the member, which grows with each election.
    var term: UInt64 { json["header"]?["raft_term"]?.integer ?? 0 }
    /// The id of the member that has answered.
    var memberID: String? { json["header"]?["member_id"]?.text }

    /// What a read has found.
    var pairs: [Pair] { json.list("kvs").compactMap { Pair($0) } }
    /// Whether a transaction's conditions have held.
    var hasSucceeded: Bool { json["succeeded"] == .boolean(true) }
    /// The answers to a transaction's reads and nested transactions.
    var responses: [EtcdAnswer] {
        json.list("responses").compactMap { $0["response_txn"] ?? $0["response_range"] }.map { EtcdAnswer(json: $0) }
    }
    var watched: Watched? { json["result"].map { Watched(json: $0) } }

    var members: [Member]? { json["members"] == nil ? nil : json.list("members").map { Member(json: $0) } }
    /// In a member's status: the id of its leader, or nil if it has none.
    var leader: String? { json["leader"]?.text }

    /// An error's gRPC status code and message. Before version 3.6, the field `error` repeats the message.
    var code: Int? { if case .number(let digits)? = json["code"] { Int(digits) } else { nil } }
    var message: String? { json["message"]?.text }
}

extension JSONValue {
    fileprivate var text: String? { if case .string(let text) = self { text } else { nil } }
    fileprivate var integer: UInt64? { text.flatMap { UInt64($0) } }
    fileprivate var bytes: [UInt8]? { text.flatMap { Data(base64Encoded: $0) }.map { Array($0) } }

    fileprivate func list(_ name: String) -> [JSONValue] {
        if case .array(let elements)? = self[name] { elements } else { [] }
    }
}
