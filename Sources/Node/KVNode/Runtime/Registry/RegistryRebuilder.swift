import KVCluster
import KVCore
import KVDiskLog
import KVMembership
import KVRegistry
import KVShard
import KVSharding
import KVWire

/// Rebuilds a lost or stale registry from the nodes' copies (rule R19 of docs/replication.md), and answers another node
/// that does so.
///
/// The node that an operator asks makes two rounds. The first changes nothing: it finds out whether the registry needs
/// a rebuild, and who is silent. In the second, each node promises to use only the next generation, and reports its
/// copy again. The merged copies become that generation.
final class RegistryRebuilder: Sendable {
    typealias Reports = [String: GetRegistryCopyResponse]
    typealias Completion = @Sendable (Result<RebuildRegistryResponse, RPCError>) -> Void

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
            return completion(.failure(RPCError(.failedPrecondition, "it takes part in another rebuild")))
        }
        node.environment.rejectRegistry(generationsBefore: generation)
        let report = report(of: copy)
        guard let log = node.log else { return completion(.success(report)) }
        log.whenFlushed { isDurable in
            completion(isDurable ? .success(report) : .failure(RPCError(.unavailable, "its disk fails")))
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
            do throws(RPCError) { try checkTarget(stored, copy) } catch { return completion(.failure(error)) }
            let known = Set(membership.read { $0.addresses }.keys).union([node.name])
            collect(from: known.sorted(), generation: 0) { [self] reports, _ in
                do throws(RPCError) {
                    try checkNeed(reports)
                    let plan = try plan(reports, without: request.without)
                    guard request.isConfirmed else { return completion(.success(response(plan, reports))) }
                    let used = reports.values.map(\.generation).max() ?? 0
                    install(generation: used + 1, from: reports.keys.sorted(), request, completion)
                } catch { completion(.failure(error)) }
            }
        }
    }

    private func install(
        generation: UInt64,
        from names: [String],
        _ request: RebuildRegistryRequest,
        _ completion: @escaping Completion
    ) {
        @Sendable func interrupted(_ reason: String) -> RPCError {
            RPCError(.unavailable, "the rebuild is unfinished, so run it again: \(reason)")
        }
        collect(from: names, generation: generation) { [self] reports, failure in
            if let failure { return completion(.failure(interrupted(failure))) }
            let plan: RebuildPlan
            do throws(RPCError) { plan = try self.plan(reports, without: request.without) } catch {
                return completion(.failure(interrupted(error.message)))
            }
            let entries = plan.entries(wall: node.clock.earliest(at: node.environment.now))
            let response = response(plan, reports)
            node.environment.installRegistry(entries, generation: generation) { error in
                completion(error.map { .failure(interrupted($0.message)) } ?? .success(response))
            }
        }
    }

    /// Asks the nodes for their copies. `completion` also gets the reason why one of them has not reported.
    private func collect(
        from names: [String],
        generation: UInt64,
        _ completion: @escaping @Sendable (Reports, _ failure: String?) -> Void
    ) {
        let survey = Survey<(node: String, result: Result<GetRegistryCopyResponse, RPCError>)>(awaited: names.count)
        let request = GetRegistryCopyRequest(generation: generation)
        for name in names {
            let take: @Sendable (Result<GetRegistryCopyResponse, RPCError>) -> Void = { result in
                guard let answers = survey.take((name, result)) else { return }
                var reports = Reports()
                var failure = String?.none
                for answer in answers {
                    switch answer.result {
                    case .success(let report): reports[answer.node] = report
                    case .failure(let error): failure = "\(answer.node): \(error.message)"
                    }
                }
                // Leave the thread that has brought the last answer, which may be an event loop or the write-ahead
                // log's.
                self.node.environment.after(milliseconds: 0) { [reports, failure] in completion(reports, failure) }
            }
            if name == node.name {
                report(request, take)
            } else {
                node.environment.send(request, to: name, timeoutMilliseconds: UInt32(node.times.bulk), take)
            }
        }
    }

    private func response(_ plan: RebuildPlan, _ reports: Reports) -> RebuildRegistryResponse {
        RebuildRegistryResponse(registry: location, nodes: reports.keys.sorted(), doubtfulShards: plan.doubtfulShards)
    }

    // MARK: Refusals

    private func refusal(_ reason: String) -> RPCError {
        RPCError(.failedPrecondition, "nothing was changed: \(reason)")
    }

    /// It has a code of its own, because another node may still find the registry stale.
    private var soundRegistry: RPCError {
        RPCError(.alreadyExists, "nothing was changed: the registry \(location) is sound")
    }

    /// The registry must answer, belong to no other cluster, and lack something of this node's copy.
    private func checkTarget(_ stored: Result<[RegistryEntry], RegistryError>, _ copy: RegistryCopy) throws(RPCError) {
        switch stored {
        case .failure(let error):
            throw refusal(
                "the registry does not answer (\(error.message)). Repair it, or start an empty one in its place "
                    + "(docs/repair.md, \"When the registry is lost\")"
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
            throw refusal("the registry of \(name) is sound: give \(stale.keys.sorted().listed) the same --registry")
        }
    }

    /// The operator must name each node whose disk the rebuild goes without, and no other.
    private func plan(_ reports: Reports, without: [String]) throws(RPCError) -> RebuildPlan {
        let plan = try RebuildPlan(reports)
        for name in without {
            if !plan.knows(name) { throw refusal("the cluster has no node \(name)") }
            if reports[name] != nil, !plan.nodesWithoutDisk.contains(name) {
                throw refusal("\(name) answers: leave out --without \(name)")
            }
        }
        func demand(_ nodes: [String], _ advice: (String) -> String) throws(RPCError) {
            let unnamed = nodes.filter { !without.contains($0) }
            let options = unnamed.map { "--without \($0)" }.joined(separator: " ")
            if !unnamed.isEmpty { throw refusal("\(advice(unnamed.listed)), and add \(options)") }
        }
        try demand(plan.silentNodes) {
            "\(node.name) hears nothing from \($0). Start each node that has its disk. Otherwise switch it off for good"
        }
        try demand(plan.nodesWithoutDisk) {
            "\($0) restarted with a damaged disk, or another than before. Mount each earlier disk that still "
                + "has data, and restart its node. Otherwise give that disk up"
        }
        return plan
    }
}
