import KVMembership
import KVMetadata
import KVReplica

/// Sends the reports of the node's `SubscriberDirectory`, which tell the other nodes of its Redis subscribers.
struct SubscriberReporter: Sendable {
    private let node: NodeContext
    private let membership: MembershipDriver
    private let directory: SubscriberDirectory

    init(_ node: NodeContext, membership: MembershipDriver, directory: SubscriberDirectory) {
        self.node = node
        self.membership = membership
        self.directory = directory
    }

    /// Calls `completion`, on any thread, once every node that answers knows this node's current subscribers.
    func whenReported(_ completion: @escaping @Sendable () -> Void) {
        if node.ablations.contains(.subscriberReports) { return completion() }
        directory.whenReported(completion)
        advance()
    }

    /// Sends the reports that are due. The node's timer calls it too.
    func advance() {
        if directory.isUnused { return }
        let (peers, lost) = membership.read { status in
            let peers = status.registeredPeers ?? []
            return (peers, Set(peers.filter(status.isLost)))
        }
        let work = directory.work(for: peers, lost: lost, now: node.environment.now)
        for (peer, report) in work.reports {
            node.environment.send(report, to: peer, timeoutMilliseconds: UInt32(node.times.forwarding)) {
                [number = report.number] result in
                directory.endReport(number, to: peer, with: try? result.get())
                advance()
            }
        }
        for completion in work.completions { completion.run() }
    }
}
