internal import KVCore
internal import KVRegistry

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The messages of etcd's JSON interface (version 3.4 or later) that the registry needs, for the keys below one prefix.
///
/// That interface encodes bytes in Base64, and 64-bit numbers as strings. So nothing in a request needs an escape.
struct EtcdMessages {
    let prefix: String

    /// A request for the revision of one key. With nil, it reads a key that does not exist.
    func read(_ name: String?) -> String { #"{\#(key(name ?? "")),"keys_only":true}"# }

    /// A serializable read, which a member serves without contacting the leader.
    var localRead: String { #"{\#(key("")),"keys_only":true,"serializable":true}"# }

    /// A transaction that tests whether etcd accepts writes. Its condition is always false, so it only reads the key's
    /// revision, like `read`.
    func trialWrite(reading name: String?) -> String {
        transaction(
            if: compare(key(""), "LESS", 0),
            then: #"{"request_put":{\#(key(""))}}"#,
            else: #"{"request_range":\#(read(name))}"#
        )
    }

    func range(since revision: UInt64) -> String {
        #"{\#(allKeys),"min_mod_revision":"\#(revision + 1)","sort_order":"ASCEND","sort_target":"MOD"}"#
    }

    func watch(from revision: UInt64) -> String {
        #"{"create_request":{\#(allKeys),"start_revision":"\#(revision)"}}"#
    }

    /// A transaction with one independent compare-and-set for each change.
    /// - Parameter newest: the newest write that this process has seen. If etcd lacks it, etcd has been rolled back,
    ///   and nothing is written.
    func transaction(_ changes: ArraySlice<RegistryChange>, newest: (key: String, revision: UInt64)?) -> String {
        let operations = changes.map { change in
            let key = key(change.key)
            let own = transaction(
                if: compare(key, "EQUAL", change.expected),
                then: #"{"request_put":{\#(key),"value":"\#(Data(change.value).base64EncodedString())"}}"#,
                else: #"{"request_range":{\#(key)}}"#
            )
            return #"{"request_txn":\#(own)}"#
        }
        let condition = newest.map { compare(key($0.key), "GREATER", $0.revision - 1) } ?? ""
        return transaction(if: condition, then: operations.joined(separator: ","), else: "")
    }

    static func addMember(peerURL: String) -> String { #"{"peerURLs":[\#(JSONText.quoted(peerURL))]}"# }

    static func updateMember(id: String, peerURL: String) -> String {
        #"{"ID":\#(JSONText.quoted(id)),"peerURLs":[\#(JSONText.quoted(peerURL))]}"#
    }

    static func removeMember(id: String) -> String { #"{"ID":\#(JSONText.quoted(id))}"# }

    /// Each argument is a list of objects, separated by commas.
    private func transaction(if conditions: String, then success: String, else failure: String) -> String {
        #"{"compare":[\#(conditions)],"success":[\#(success)],"failure":[\#(failure)]}"#
    }

    /// The field that names a key.
    private func key(_ name: String) -> String { #""key":"\#(Self.base64("\(prefix)/\(name)"))""# }

    /// The fields for all keys below the prefix. Their range ends at `PREFIX0`, because `0` follows `/` in ASCII.
    private var allKeys: String { #"\#(key("")),"range_end":"\#(Self.base64(prefix + "0"))""# }

    private func compare(_ key: String, _ result: String, _ revision: UInt64) -> String {
        #"{\#(key),"target":"MOD","result":"\#(result)","mod_revision":"\#(revision)"}"#
    }

    private static func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }

    // MARK: Answers

    func entries(_ pairs: [EtcdAnswer.Pair]) -> [RegistryEntry] {
        pairs.map { pair in
            let name = String(decoding: pair.key.dropFirst(prefix.utf8.count + 1), as: UTF8.self)
            return RegistryEntry(key: name, value: pair.value, revision: pair.revision)
        }
    }

    /// The outcome of each change, or nil if etcd lacks the last known write and so has been rolled back.
    func outcomes(_ answer: EtcdAnswer) -> [RegistryOutcome]? {
        guard answer.hasSucceeded else { return nil }
        let revision = answer.revision
        return answer.responses.map { own in
            own.hasSucceeded ? .written(revision: revision) : .conflict(entries(own.responses.flatMap(\.pairs)).first)
        }
    }
}
