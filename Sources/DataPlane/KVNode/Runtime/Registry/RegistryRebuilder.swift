import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVRegistry
import KVReplica
import KVShardMap
import KVWire

/// Rebuilds a lost or stale registry from the nodes' copies (rule R19 of docs/internals/replication.md), and answers
/// another node that does so.
///
/// The node that an operator asks makes two rounds. The first changes nothing: it finds out whether the registry needs
/// a rebuild, and who is silent. In the second, each node promises to use only the next generation, and reports its
/// copy again. The merged copies become that generation.
///
/// A node that does not answer at the address in the registry is asked where the operator has found it. If it answers
/// there, the new generation has that address.
final class RegistryRebuilder: Sendable {
    typealias Reports = [String: GetRegistryCopyResponse]
    typealias Completion = @Sendable (Result<RebuildRegistryResponse, RPCError>) -> Void

    /// The outcome of a round.
    private struct Round {
        var reports = Reports()
        /// Why the other nodes have not reported.
        var failures: [String: String] = [:]
        /// The addresses of the nodes that have reported only at the ones that the operator has given.
        var moved: [String: NodeAddress] = [:]
    }

    private let node: NodeContext
    private let membership: MembershipDriver
    /// The registry's location.
    private let location: String

    init(_ node: NodeContext, membership: MembershipDriver, location: String) {
        self.node = node
        self.membership = membership
        self.location = location
    }

    // MARK: Each node

    /// Reports this node's copy of the registry.
    func report(
        _ request: GetRegistryCopyRequest,
        _ completion: @escaping @Sendable (Result<GetRegistryCopyResponse, RPCError>) -> Void
    ) {
        guard request.generation == 0 else { return promise(request.generation, completion) }
        let copy = membership.gate.copy
        node.environment.inspectRegistry { [self] entries in
            var report = report(of: copy)
            if let standing = try? copy.standing(of: entries.get()) {
                report.findsRegistrySound = standing == .sound
                report.findsRegistryStale = standing == .stale
            }
            completion(.success(report))
        }
    }

    private func promise(
        _ generation: UInt64,
        _ completion: @escaping @Sendable (Result<GetRegistryCopyResponse, RPCError>) -> Void
    ) {
        guard generation <= RegistryGeneration.last, let copy = membership.gate.promise(generation) else {
            return completion(.failure(RPCError(.failedPrecondition, "it is taking part in another rebuild")))
        }
        node.environment.rejectRegistry(generationsBefore: generation)
        let report = report(of: copy)
        guard let log = node.log else { return completion(.success(report)) }
        log.whenFlushed { isDurable in
            completion(isDurable ? .success(report) : .failure(RPCError(.unavailable, "its disk is failing")))
        }
    }

    private func report(of copy: RegistryCopy) -> GetRegistryCopyResponse {
        var report = GetRegistryCopyResponse()
        report.entries = copy.entries.map { .init(key: $0.key, value: $0.value, revision: $0.revision) }
        report.generation = copy.generation ?? 0
        report.isRegistered = membership.read { $0.isRegistered }
        if let log = node.log, !log.wasDamagedAtStart { report.disk = log.diskID }
        return report
    }

    // MARK: The node that an operator asks

    func rebuild(_ request: RebuildRegistryRequest, _ completion: @escaping Completion) {
        let copy = membership.gate.copy
        node.environment.inspectRegistry { [self] stored in
            let given: [String: NodeAddress]
            do throws(RPCError) {
                given = try request.addressesByNode()
                try checkTarget(stored, copy)
            } catch { return completion(.failure(error)) }
            find(Set(membership.read { $0.addresses }.keys).union(given.keys).union([node.name]), given) {
                [self] round in
                do throws(RPCError) {
                    let plan = try RebuildPlan(round.reports, moved: round.moved)
                    // Another node may still be able to rebuild the registry.
                    if plan.leftOutNodes.contains(node.name) {
                        throw RPCError(.alreadyExists, RegistrationCheck.leftOut(node.name))
                    }
                    try checkNeed(plan.reports)
                    try checkReach(of: given, plan, round)
                    try checkNames(request.without, plan)
                    guard request.isConfirmed else { return completion(.success(response(plan))) }
                    install(plan, after: round, request, completion)
                } catch { completion(.failure(error)) }
            }
        }
    }

    /// The first round. It tries the remembered addresses first, because the operator may reach the nodes by other
    /// ways than they reach each other.
    private func find(
        _ names: Set<String>,
        _ given: [String: NodeAddress],
        _ completion: @escaping @Sendable (Round) -> Void
    ) {
        // This node calls itself too, if it has to find out whether it has moved.
        let mayHaveMoved = given[node.name].map { own in membership.read { $0.addresses[node.name] != own } } ?? false
        collect(from: names, generation: 0, callsItself: mayHaveMoved) { [self] first in
            // Also those whose address this node knows: it may have heard of that from a peer, and still dial the old.
            let retried = given.filter { first.reports[$0.key] == nil }
            collect(from: Set(retried.keys), at: retried, generation: 0, callsItself: true) { [self] second in
                var round = first
                round.reports.merge(second.reports) { $1 }
                round.failures.merge(second.failures) { $1 }
                round.moved = retried.filter { second.reports[$0.key] != nil }
                if round.reports[node.name] != nil { return completion(round) }
                collect(from: [node.name], generation: 0) { [round] own in
                    var round = round
                    round.reports.merge(own.reports) { $1 }
                    completion(round)
                }
            }
        }
    }

    /// The second round.
    private func install(
        _ draft: RebuildPlan,
        after first: Round,
        _ request: RebuildRegistryRequest,
        _ completion: @escaping Completion
    ) {
        @Sendable func interrupted(_ reason: String) -> RPCError {
            RPCError(.unavailable, "the rebuild is unfinished, so run it again: \(reason)")
        }
        // A silent node may have promised the next generation to an interrupted rebuild, which would let it in.
        let generation = (draft.reports.values.map(\.generation).max() ?? 0) + (draft.silentNodes.isEmpty ? 1 : 2)
        let leftOut = first.reports.filter { draft.leftOutNodes.contains($0.key) }
        collect(from: Set(draft.reports.keys), at: first.moved, generation: generation) { [self] round in
            if let (name, failure) = round.failures.min(by: { $0.key < $1.key }) {
                return completion(.failure(interrupted("\(name): \(failure)")))
            }
            let plan: RebuildPlan
            do throws(RPCError) {
                plan = try RebuildPlan(round.reports.merging(leftOut) { $1 }, moved: first.moved)
                try checkNames(request.without, plan)
            } catch { return completion(.failure(interrupted(error.message))) }
            let entries = plan.entries(wall: node.clock.earliest(at: node.environment.now))
            let response = response(plan)
            node.environment.installRegistry(entries, generation: generation) { error in
                completion(error.map { .failure(interrupted($0.message)) } ?? .success(response))
            }
        }
    }

    /// Asks the nodes for their copies.
    /// - Parameters:
    ///   - addresses: those to use instead of the registry's.
    ///   - callsItself: whether this node too is asked over the network.
    private func collect(
        from names: Set<String>,
        at addresses: [String: NodeAddress] = [:],
        generation: UInt64,
        callsItself: Bool = false,
        _ completion: @escaping @Sendable (Round) -> Void
    ) {
        if names.isEmpty { return completion(Round()) }
        let survey = ResponseCollector<(node: String, result: Result<GetRegistryCopyResponse, RPCError>)>(
            awaited: names.count
        )
        let request = GetRegistryCopyRequest(generation: generation)
        let timeout = UInt32(node.times.bulk)
        for name in names.sorted() {
            let take: @Sendable (Result<GetRegistryCopyResponse, RPCError>) -> Void = { result in
                guard let answers = survey.take((name, result)) else { return }
                var round = Round()
                for answer in answers {
                    switch answer.result {
                    case .success(let report): round.reports[answer.node] = report
                    case .failure(let error): round.failures[answer.node] = error.message
                    }
                }
                // Leave the thread that has brought the last answer, which may be an event loop or the write-ahead
                // log's.
                self.node.environment.after(milliseconds: 0) { [round] in completion(round) }
            }
            if name == node.name, !callsItself {
                report(request, take)
            } else if let address = addresses[name] {
                node.environment.send(request, to: name, at: address, timeoutMilliseconds: timeout, take)
            } else {
                node.environment.send(request, to: name, timeoutMilliseconds: timeout, take)
            }
        }
    }

    private func response(_ plan: RebuildPlan) -> RebuildRegistryResponse {
        RebuildRegistryResponse(
            registry: location,
            nodes: plan.reports.keys.sorted(),
            doubtfulShards: plan.doubtfulShards
        )
    }

    // MARK: Refusals

    private func refusal(_ reason: String) -> RPCError {
        RPCError(.failedPrecondition, "nothing was changed: \(reason)")
    }

    /// It has a code of its own, because another node may still find the registry stale.
    private var soundRegistry: RPCError {
        RPCError(.alreadyExists, "nothing was changed: the registry \(location) is healthy")
    }

    /// The registry must answer, belong to no other cluster, and lack something of this node's copy.
    private func checkTarget(_ stored: Result<[RegistryEntry], RegistryError>, _ copy: RegistryCopy) throws(RPCError) {
        switch stored {
        case .failure(let error):
            throw refusal(
                "the registry does not answer (\(error.message)). Repair it, or start an empty one in its place "
                    + "(docs/guides/troubleshooting.md#when-the-registry-is-lost)"
            )
        case .success(let entries):
            let owner = entries.first { $0.key == "cluster" }.flatMap { try? ClusterIdentity(json: $0.value) }
            if let owner, owner.name != node.cluster.name {
                throw refusal("\(location) holds another cluster, \(owner.name): the nodes need an empty registry")
            }
            guard copy.standing(of: entries) == .stale else { throw soundRegistry }
        }
    }

    /// The registry must lack something that a node has seen. If a node whose registry is sound knows all that, the
    /// others merely use the wrong one.
    private func checkNeed(_ reports: Reports) throws(RPCError) {
        let stale = reports.filter(\.value.findsRegistryStale)
        if stale.isEmpty { throw soundRegistry }
        for (name, report) in reports.sorted(by: { $0.key < $1.key }) where report.findsRegistrySound {
            let entries = report.entries.map { RegistryEntry($0) }
            guard stale.values.allSatisfy({ RegistryCopy($0).standing(of: entries) == .sound }) else { continue }
            throw refusal("the registry of \(name) is healthy: give \(stale.keys.sorted().listed) the same --registry")
        }
    }

    /// A node that the operator has found is not switched off, so no rebuild may go without it.
    private func checkReach(of given: [String: NodeAddress], _ plan: RebuildPlan, _ round: Round) throws(RPCError) {
        for name in plan.silentNodes {
            guard let address = given[name] else { continue }
            throw refusal(
                "\(name) runs at \(address), but \(node.name) cannot query it "
                    + "(\(round.failures[name] ?? "no answer")). Set --url to the addresses at which the nodes reach "
                    + "each other, and check their certificates and secrets"
            )
        }
    }

    /// The operator must name each node whose disk the rebuild goes without, and no other.
    private func checkNames(_ without: [String], _ plan: RebuildPlan) throws(RPCError) {
        for name in without {
            if !plan.knows(name) { throw refusal("the cluster has no node \(name)") }
            if plan.reports[name] != nil, !plan.nodesWithoutDisk.contains(name) {
                throw refusal("\(name) is responding: omit --without \(name)")
            }
        }
        func options(_ nodes: [String]) -> String {
            nodes.map { "--without \($0.quotedForShell)" }.joined(separator: " ")
        }
        let silent = plan.silentNodes.filter { !without.contains($0) }
        if !silent.isEmpty {
            // Where some nodes have moved, the others probably have too, so the refusal offers no shortcut.
            let lastResort =
                plan.hasMovedNodes
                ? "For a disk that is permanently lost, see shardkv registry rebuild --help"
                : "Only if a node's disk is permanently lost, power off its host, and add \(options(silent))"
            throw refusal(
                "\(node.name) gets no response from \(silent.listed). Start each node that has its disk, and if its "
                    + "address has changed, add the current address to --url. \(lastResort)"
            )
        }
        let diskless = plan.nodesWithoutDisk.filter { !without.contains($0) }
        if !diskless.isEmpty {
            throw refusal(
                "\(diskless.listed) restarted with a damaged or different disk. Mount each earlier disk that still "
                    + "has data, and restart its node. Otherwise abandon that disk, and add \(options(diskless))"
            )
        }
    }
}

extension RebuildRegistryRequest {
    fileprivate func addressesByNode() throws(RPCError) -> [String: NodeAddress] {
        var byNode: [String: NodeAddress] = [:]
        for text in addresses {
            guard let sign = text.lastIndex(of: "="), let address = NodeAddress(parsing: text[sign...].dropFirst()),
                byNode.updateValue(address, forKey: String(text[..<sign])) == nil
            else { throw RPCError(.invalidArgument, "give each node's address once, as NAME=HOST:PORT") }
        }
        return byNode
    }
}
