internal import KVCore
internal import KVMetadata
internal import KVNode
import KVReplica
internal import KVWire

/// Checks that no primary appends a write more than 5 s after its timeout has passed (S11).
///
/// The timeout counts from the moment at which the client's request reached a machine, even if the process hung. It
/// counts from the sending if that node was cut off. The way to the primary counts too, if a cut link held the write.
/// Other delays of the network do not count, because no node can notice them.
///
/// The checker knows a write by its id, or by the value that `LateWriter` has given it.
///
/// It also checks that a write is never appended if its client closed the connection while the write waited unread
/// through a stall that was long enough for the node to be dropped.
final class LateWriteChecker {
    /// A request on its way to a node.
    struct Transit {
        fileprivate let sentAt: UInt64
        /// The fault that kept the node from the request's sender or from the cluster, when the request was sent.
        fileprivate let outage: Outage?
        fileprivate let link: Link
    }

    /// A time in which no request passes a link, or any of the links to a node.
    fileprivate final class Outage {
        var end: UInt64?
    }

    private enum Identity: Hashable {
        case call(client: UInt64, number: UInt64)
        case value([UInt8])
    }

    private struct Write {
        /// The latest time at which the timeout of one of the client's attempts passes.
        var deadline: UInt64 = 0
        /// The longest delay between two nodes that neither could notice.
        var hiddenDelay: UInt64 = 0
    }

    private static let boundMilliseconds: UInt64 = 5000
    private static let redisTimeoutMilliseconds: UInt64 = 4000
    /// A request that arrives later than this after an outage has met another fault too.
    private static let deliveryMilliseconds: UInt64 = 250

    private unowned let cluster: SimulatedCluster
    private let verdict: Verdict
    private let nodes: [String]
    private var writes: [Identity: Write] = [:]
    private var abandonedValues: Set<[UInt8]> = []
    private var cutLinks: [Link: Outage] = [:]
    private var cutOffNodes: [String: Outage] = [:]

    init(_ scenario: Scenario, _ cluster: SimulatedCluster, _ verdict: Verdict) {
        self.cluster = cluster
        self.verdict = verdict
        nodes = scenario.nodes
    }

    // MARK: Outages

    func noteCut(of link: Link) {
        guard isBetweenNodes(link), cutLinks[link] == nil else { return }
        cutLinks[link] = Outage()
        if isCutOff(link.to) { cutOffNodes[link.to] = Outage() }
    }

    func noteMending(of link: Link) {
        guard let outage = cutLinks.removeValue(forKey: link) else { return }
        outage.end = cluster.now
        cutOffNodes.removeValue(forKey: link.to)?.end = cluster.now
    }

    private func isBetweenNodes(_ link: Link) -> Bool { nodes.contains(link.from) && nodes.contains(link.to) }

    private func isCutOff(_ node: String) -> Bool { nodes.allSatisfy { $0 == node || cutLinks[Link($0, node)] != nil } }

    /// Until it hears its peers again, such a node cannot tell its isolation from the death of the others (S11).
    private func acceptsWritesAlone(_ node: String) -> Bool {
        cluster.views.values.contains { $0.members.map(\.node) == [node] && !$0.hasTooFewMembers }
    }

    // MARK: Requests

    func beginTransit(on link: Link) -> Transit {
        Transit(sentAt: cluster.now, outage: isBetweenNodes(link) ? cutLinks[link] : cutOffNodes[link.to], link: link)
    }

    /// A process is about to read a native write.
    /// - Parameter wasConnected: the connection was established before the request was sent. Otherwise a real sender
    ///   would have kept the request until its arrival.
    func note(
        _ request: some RequestMessage,
        _ transit: Transit,
        arrivedAt: UInt64,
        wasConnected: Bool,
        isForwarded: Bool,
        timeoutMilliseconds: UInt64
    ) {
        guard let write = ((request as? any EnvelopedRequest)?.original ?? request) as? any MutationRequest else {
            return
        }
        let start = wasConnected ? start(of: transit, arrivedAt: arrivedAt) : arrivedAt
        let call = Identity.call(client: write.callerID.client, number: write.callerID.number)
        let value = LateWriter.value(in: write).map(Identity.value)
        if isForwarded {
            guard let identity = writes[call] != nil ? call : value, let known = writes[identity] else { return }
            writes[identity]?.hiddenDelay = max(known.hiddenDelay, start - transit.sentAt)
        } else if let identity = write.callerID.isNone ? value : call {
            extend(identity, to: start + timeoutMilliseconds)
        }
    }

    /// The last bytes of a Redis pipeline have reached a machine.
    func note(_ commands: [[String]], _ transit: Transit, wasConnected: Bool) {
        let start = wasConnected ? start(of: transit, arrivedAt: cluster.now) : cluster.now
        guard let value = commands.last?.last, value.hasPrefix(LateWriter.valuePrefix) else { return }
        extend(.value(Array(value.utf8)), to: start + Self.redisTimeoutMilliseconds)
    }

    /// A node is about to read the write of this value, whose client has closed the connection during a stall.
    func noteAbandoned(_ value: String) {
        abandonedValues.insert(Array(value.utf8))
        verdict.count(.lateWrites)
    }

    private func start(of transit: Transit, arrivedAt: UInt64) -> UInt64 {
        guard let outage = transit.outage else { return arrivedAt }
        if !isBetweenNodes(transit.link), acceptsWritesAlone(transit.link.to) { return arrivedAt }
        return arrivedAt <= (outage.end ?? arrivedAt) + Self.deliveryMilliseconds ? transit.sentAt : arrivedAt
    }

    private func extend(_ identity: Identity, to deadline: UInt64) {
        let latest = max(deadline, writes[identity]?.deadline ?? 0)
        writes[identity, default: Write()].deadline = latest
    }

    // MARK: Entries

    func didAppend(_ entry: ObservedEntry, of shard: Int) {
        if !abandonedValues.isEmpty, let value = entry.records.first?.value, abandonedValues.contains(value) {
            verdict.report(.lateWrite, "shard \(shard) appends \(entry.version), whose client left during a stall")
        }
        guard entry.call.client != 0 else { return }
        let byID = writes[.call(client: entry.call.client, number: entry.call.number)]
        guard let write = byID ?? entry.records.first?.value.flatMap({ writes[.value($0)] }) else { return }
        verdict.count(.lateWrites)
        guard cluster.now > write.deadline + write.hiddenDelay + Self.boundMilliseconds else { return }
        let keys = entry.records.map { String(decoding: $0.key, as: UTF8.self) }
        let lateness = cluster.now - write.deadline
        verdict.report(
            .lateWrite,
            "shard \(shard) appends \(entry.version) of \(keys) \(lateness) ms after its timeout"
        )
    }
}
