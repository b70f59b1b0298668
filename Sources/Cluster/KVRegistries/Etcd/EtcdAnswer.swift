internal import KVSharding

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The fields that the registry needs from any etcd response or error. etcd omits fields that have their default value.
struct EtcdAnswer: Decodable {
    struct Header: Decodable {
        let revision: String?
        let raftTerm: String?
        let memberId: String?
    }

    struct Member: Decodable {
        private enum CodingKeys: String, CodingKey {
            case id = "ID"
            case name, peerURLs, clientURLs, isLearner
        }

        let id: String
        let name: String?
        let peerURLs: [String]?
        let clientURLs: [String]?
        let isLearner: Bool?

        /// Where the member serves clients, or empty if it has never started.
        var endpoints: [NodeAddress] { (clientURLs ?? []).compactMap(EtcdAddress.endpoint(ofURL:)) }
    }

    struct Pair: Codable {
        var key: Data
        var value: Data?
        var modRevision: String?
    }

    struct Response: Decodable {
        let responseTxn: EtcdAnswer?
        let responseRange: EtcdAnswer?
    }

    struct Watched: Decodable {
        struct Event: Decodable {
            let type: String?
            let kv: Pair?
        }

        let events: [Event]?
        /// Whether the watch has ended, for example because its revision was compacted.
        let canceled: Bool?
    }

    let header: Header?
    let kvs: [Pair]?
    let succeeded: Bool?
    let responses: [Response]?
    let result: Watched?
    let members: [Member]?
    /// In a member's status: the id of its leader, or nil if it has none.
    let leader: String?
    /// An error's gRPC status code and message. Before version 3.6, the field `error` repeats the message.
    let code: Int?
    let message: String?

    /// The revision of the whole etcd store.
    var revision: UInt64 { header?.revision.flatMap { UInt64($0) } ?? 0 }

    /// The Raft term of the member, which grows with each election.
    var term: UInt64 { header?.raftTerm.flatMap { UInt64($0) } ?? 0 }

    /// Returns nil if the bytes are not a JSON response of etcd.
    static func decoding(_ json: some Sequence<UInt8>) -> EtcdAnswer? {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try? decoder.decode(EtcdAnswer.self, from: Data(json))
    }
}
