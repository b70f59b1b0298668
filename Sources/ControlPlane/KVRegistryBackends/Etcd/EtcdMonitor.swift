import KVRegistry
import KVShardMap

/// Finds the voting members of etcd, and probes each of them.
///
/// The list comes from etcd rather than from `--registry`, so it reflects members that were added or removed since.
package struct EtcdMonitor: Sendable {
    package struct Member: Sendable, Hashable {
        /// The member's id in hexadecimal, as `etcdctl` prints it.
        package let id: String
        /// The member's name, or its id if it has never started.
        package let name: String
        /// The member's client address, as `HOST:PORT`.
        package let address: String
        /// Why the member does not count for the quorum, or nil if it is healthy.
        package let failure: String?
        /// Whether this member is missing from the addresses in `--registry`.
        package let isUnlisted: Bool
    }

    private typealias Replies = [NodeAddress: EtcdCall.Reply]

    /// The time between probes. Both this and `timeout` are shorter than the connection pool's idle limit, so probes
    /// need no new TLS handshakes.
    package static let interval = Duration.seconds(3)
    private static let timeout = Duration.seconds(4)
    private static let statusPath = "/v3/maintenance/status"

    private let listed: [NodeAddress]
    private let tls: EtcdRegistry.TLS?
    private var pools: [NodeAddress: ConnectionPool] = [:]
    /// The voting members that etcd last listed. They are kept while etcd does not answer.
    private var voters: [EtcdAnswer.Member] = []

    package init(_ registry: EtcdRegistry) {
        listed = registry.endpoints
        tls = registry.tls
    }

    /// Probes all voting members, and returns them sorted by name. The list is empty if etcd has never listed them.
    package mutating func probe() async -> [Member] {
        var replies = await ask(listed, Self.statusPath)
        let answering = listed.filter { replies[$0]?.answer != nil }
        // Get the list from a member that has a leader, because any other may have a stale list.
        if let source = answering.first(where: { replies[$0]?.answer?.leader != nil }),
            let members = await ask([source], "/v3/cluster/member/list")[source]?.answer?.members
        {
            voters = members.filter { !$0.isLearner }
        }
        let found = Set(replies.values.compactMap { $0.answer?.memberID })
        let others = voters.filter { !found.contains($0.id) }.flatMap(\.endpoints).filter { replies[$0] == nil }
        replies.merge(await ask(others, Self.statusPath)) { first, _ in first }
        pools = pools.filter { replies[$0.key] != nil }
        // An address that no member advertises may be a load balancer, which leads to all members.
        let isBalanced = !Set(answering).isSubset(of: voters.flatMap(\.endpoints))
        return voters.map { member($0, replies, isBalanced: isBalanced) }.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
    }

    private func member(_ voter: EtcdAnswer.Member, _ replies: Replies, isBalanced: Bool) -> Member {
        let id = UInt64(voter.id).map { String($0, radix: 16) } ?? voter.id
        let endpoints = voter.endpoints + voter.peerURLs.compactMap(EtcdAddress.endpoint(ofURL:))
        // Prefer an address that other hosts can use, because a member may advertise one that is valid only locally.
        let address = endpoints.first { !["localhost", "127.0.0.1", "::1", "0.0.0.0"].contains($0.host) }
        return Member(
            id: id,
            name: voter.name ?? id,
            address: (address ?? endpoints.first)?.description ?? "",
            failure: Self.failure(of: voter, replies),
            isUnlisted: !isBalanced && !voter.endpoints.contains(where: listed.contains)
        )
    }

    private static func failure(of voter: EtcdAnswer.Member, _ replies: Replies) -> String? {
        if let status = replies.values.compactMap(\.answer).first(where: { $0.memberID == voter.id }) {
            return status.leader == nil
                ? "it is running, but has no leader until it reaches a majority of the members; \(EtcdCall.peerAdvice)"
                : nil
        }
        guard let reply = voter.endpoints.compactMap({ replies[$0] }).first else { return "it has never started" }
        switch reply {
        case .answer: return "another member answers at its address"
        case .invalid(let error), .refused(let error): return error.message
        case .unsent(let message), .lost(let message), .unanswered(let message), .interrupted(let message):
            return message
        }
    }

    private mutating func ask(_ endpoints: [NodeAddress], _ path: String) async -> Replies {
        for endpoint in endpoints where pools[endpoint] == nil { pools[endpoint] = ConnectionPool() }
        let posts = endpoints.map { HTTPCall(endpoint: $0, tls: tls, path: path, body: "{}", pool: pools[$0]) }
        return await withTaskGroup(of: (NodeAddress, EtcdCall.Reply).self) { group in
            for post in posts {
                group.addTask { (post.endpoint, await EtcdRegistry.reply(to: post, timeout: Self.timeout)) }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }
}

extension EtcdCall.Reply {
    fileprivate var answer: EtcdAnswer? { if case .answer(let answer) = self { answer } else { nil } }
}
