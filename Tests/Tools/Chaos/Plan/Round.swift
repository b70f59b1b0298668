/// Faults under load, from a whole cluster to a whole cluster. They decide which promises of
/// docs/concepts/consistency.md apply, beside those about safety, which always do.
struct Round: CustomStringConvertible {
    /// In the order of their starts.
    let faults: [Fault]
    /// How long the faults of a storm come and go. It is nil if they all last until their effects have been checked.
    let stormMilliseconds: Int?
    /// The node whose machine is permanently lost just before the faults end, or just after an incident.
    var lost: String?

    /// The first fault is an incident, and the round lasts until that is over and the cluster is ready.
    var isIncident: Bool { stormMilliseconds == nil && faults[0].kind.isIncident }

    /// The nodes of which one is faulty, or nil if several are. All others must stay members.
    var suspects: [String]? {
        let lists = faults.map(\.suspects)
        guard stormMilliseconds == nil, !lists.contains(nil) else { return nil }
        return lists.compactMap(\.self).first { !$0.isEmpty } ?? []
    }

    /// No call may fail. A rolling restart stops a node only while the others are members.
    var promisesProgress: Bool { suspects != nil || stormMilliseconds == nil && faults[0].kind == .stopsInTurn }

    var cutsEtcd: Bool { faults.contains { $0.kind == .etcdCut } }

    /// How long a call may take: the promised five leases, but less for a single fault, and more while etcd itself has
    /// to fail over.
    func timeoutSeconds(etcdLeader: String?) -> Int {
        guard stormMilliseconds == nil else { return 3 }
        if let etcdLeader, faults.contains(where: { $0.disturbedEtcdHosts.contains(etcdLeader) }) { return 10 }
        return faults.count { $0.kind != .etcdCut } > 1 ? 5 : 3
    }

    var description: String {
        guard let stormMilliseconds else { return faults.map(\.description).joined(separator: ", ") }
        return "storm of \(stormMilliseconds) ms"
    }

    var lines: [String] {
        let events = stormMilliseconds == nil ? [] : faults.map { "  \($0.start) ms: \($0)" }
        return [description] + events + (lost.map { ["\($0) is permanently lost"] } ?? [])
    }
}
