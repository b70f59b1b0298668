package import KVMetadata
import KVShardMap
package import KVStatus
package import KVWire

/// Ends the wait of shards for a lost node or for lost disks, and acknowledges the losses that shards report.
///
/// Each node decides for its own replicas. This type asks all nodes first, because a single partitioned node sees
/// healthy ones as lost.
package struct Recovery {
    /// What the operator declares lost.
    package enum Loss: Equatable, CustomStringConvertible {
        case node(String)
        case disks

        package var description: String { if case .node(let name) = self { name } else { "the missing disks" } }

        /// The field `without` of a request.
        fileprivate var without: String { if case .node(let name) = self { name } else { "" } }
    }

    /// What would happen to one shard.
    package struct Step {
        package let shard: Int
        package let answer: RecoverResponse
        /// The nodes that would carry it out.
        fileprivate let nodes: [String]

        init(shard: Int, answer: RecoverResponse, nodes: [String] = []) {
            self.shard = shard
            self.answer = answer
            self.nodes = nodes
        }
    }

    private let status: ClusterStatus
    private let shard: Int?
    private let nodes: any NodeAccess
    private let sender: any RequestSender
    private let timeoutMilliseconds: UInt32

    private static let acknowledgementTimeout = Duration.seconds(15)

    /// - Parameters:
    ///   - shard: the one shard to consider, or nil for all.
    ///   - status: the status of all nodes.
    ///   - sender: connections on which the nodes accept Recover. A node without tokens accepts it only from a holder
    ///     of the cluster's secret.
    package init(
        shard: Int?,
        status: ClusterStatus,
        _ admin: Admin,
        sender: any RequestSender,
        timeoutMilliseconds: UInt32
    ) throws(AdminFailure) {
        if let shard, !status.map.shards.contains(shard) {
            throw AdminFailure("there is no shard \(shard): the shard map has 1 to \(status.map.numShards)")
        }
        self.status = status
        self.shard = shard
        nodes = admin.nodes
        self.sender = sender
        self.timeoutMilliseconds = timeoutMilliseconds
    }

    // MARK: Giving up a node or disks

    /// Returns each loss that would end the wait of some shards, with its outcomes.
    package func choices() async throws(AdminFailure) -> [(loss: Loss, steps: [Step])] {
        let awaited = Set(status.statuses.flatMap(\.shards).flatMap(\.awaited)).sorted()
        var choices: [(loss: Loss, steps: [Step])] = []
        for loss in awaited.map(Loss.node) + [.disks] {
            var steps: [Step] = []
            for shard in shards(awaiting: .disks)
            where status.objection(toRecovering: shard, without: loss.without) == nil {
                if let step = try await preview(shard, loss), step.answer.applies { steps.append(step) }
            }
            if !steps.isEmpty { choices.append((loss, steps)) }
        }
        return choices
    }

    /// Returns what giving up `loss` would do, and changes nothing.
    /// - Throws: if no shard waits for it, or a node contradicts that it is lost.
    package func steps(without loss: Loss) async throws(AdminFailure) -> [Step] {
        var steps: [Step] = []
        for number in shards(awaiting: loss) {
            let step = try await preview(number, loss)
            if loss == .disks, shard == nil, step?.answer.applies != true { continue }
            try Self.require(loss, of: number, in: status)
            guard let step, step.answer.applies else {
                throw AdminFailure(step?.answer.text ?? "no node of the shard map answers")
            }
            steps.append(step)
        }
        if steps.isEmpty { throw AdminFailure("no node reports that a shard waits for \(loss): see shardkv status") }
        return steps
    }

    /// Carries out the steps. It checks the status again first, because the operator may have taken minutes to confirm.
    /// - Parameter applied: gets each shard as soon as it has changed.
    package func apply(_ steps: [Step], without loss: Loss, applied: (Int) -> Void) async throws(AdminFailure) {
        let latest = try await nodes.status(of: nil)
        for step in steps { try Self.require(loss, of: step.shard, in: latest) }
        for (index, step) in steps.enumerated() {
            let answers = try await send(Self.request(step.shard, loss, isConfirmed: true), to: step.nodes)
            guard answers.contains(where: \.answer.applies) else {
                let done = index == 0 ? "" : ", only \(steps[..<index].map(\.shard).listedShards)"
                throw AdminFailure("shard \(step.shard) was not changed\(done): see shardkv status")
            }
            applied(step.shard)
        }
    }

    /// The chosen shard, or else those that wait. Any shard that is not served may wait for disks.
    private func shards(awaiting loss: Loss) -> [Int] {
        if let shard { return [shard] }
        let waiting = status.statuses.flatMap(\.shards).filter {
            loss == .disks ? [.waiting, .joining].contains($0.state) : $0.awaited.contains(loss.without)
        }
        return Set(waiting.map(\.shard)).sorted()
    }

    /// Returns the answer of the first node at which the recovery applies, or else of the first that answers.
    private func preview(_ shard: Int, _ loss: Loss) async throws(AdminFailure) -> Step? {
        let names = status.nodes.filter { !$0.isSilent }.map(\.name)
        let answers = try await send(Self.request(shard, loss, isConfirmed: false), to: names)
        let applying = answers.filter(\.answer.applies)
        return (applying.first ?? answers.first).map {
            Step(shard: shard, answer: $0.answer, nodes: applying.map(\.node))
        }
    }

    private static func request(_ shard: Int, _ loss: Loss, isConfirmed: Bool) -> RecoverRequest {
        RecoverRequest(shard: shard, without: loss.without, isConfirmed: isConfirmed, withoutDisks: loss == .disks)
    }

    /// Throws if any node's status contradicts the claim that the data is lost.
    private static func require(_ loss: Loss, of shard: Int, in status: ClusterStatus) throws(AdminFailure) {
        guard let objection = status.objection(toRecovering: shard, without: loss.without) else { return }
        throw AdminFailure("nothing was changed: \(objection); see shardkv status")
    }

    // MARK: Acknowledging

    /// The losses that the shards report.
    package var reportedLosses: [Step] { losses(in: status) }

    /// What becomes of the backups from before a reported loss, or nil if the loss is repaired or there are none.
    package var backupWarning: String? {
        let ranges = status.newestViews.filter { shard == nil || shard == $0.key }.values.flatMap(\.lostRanges)
        guard let settings = status.settings, settings.lastBackupMilliseconds > 0,
            ranges.contains(where: { $0.isReported && $0.repairedIn == 0 })
        else { return nil }
        return settings.backupVolumeTight
            ? "the loss is not repaired, and the backup volume has no room for its backups beside new ones: the "
                + "acknowledgment gives up the chain of backups from before the loss, so restore first"
            : "the loss is not repaired; you can still restore until the backups from before the loss age out"
    }

    /// Acknowledges `reportedLosses`, and waits until they are no longer reported. The operator has not seen any loss
    /// of a later view, so that stays reported.
    /// - Parameter applied: gets each shard as soon as its report has ended.
    package func acknowledge(applied: (Int) -> Void) async throws(AdminFailure) {
        let views = status.newestViews
        var open = Set(reportedLosses.map(\.shard)).sorted()
        var latest = status
        let deadline = nodes.clock.now + Self.acknowledgementTimeout
        while !open.isEmpty {
            guard nodes.clock.now < deadline else {
                throw AdminFailure("\(open.listedShards): a loss is still reported; see shardkv status, and try again")
            }
            let primaries = latest.newestViews.compactMapValues { $0.members.first?.node }
            for shard in open {
                guard let view = views[shard]?.view, let primary = primaries[shard] else { continue }
                let request = RecoverRequest(shard: shard, isConfirmed: true, acknowledgedView: view)
                _ = try await send(request, to: [primary])
            }
            try? await nodes.clock.sleep(for: .milliseconds(100))
            latest = try await nodes.status(of: nil)
            if latest.statuses.isEmpty { continue }
            let reported = Set(losses(in: latest).map(\.shard))
            for shard in open where !reported.contains(shard) { applied(shard) }
            open = open.filter(reported.contains)
        }
    }

    private func losses(in status: ClusterStatus) -> [Step] {
        status.problems.filter { $0.kind == .recordsLost }.flatMap { problem in
            problem.shards.filter { shard == nil || shard == $0 }.map {
                Step(shard: $0, answer: RecoverResponse(text: problem.summary, applies: true))
            }
        }
    }

    /// Sends the request to each node in turn, and returns the responses of those that answer.
    private func send(_ request: RecoverRequest, to names: [String])
        async throws(AdminFailure) -> [(node: String, answer: RecoverResponse)]
    {
        var answers: [(node: String, answer: RecoverResponse)] = []
        for name in names {
            do throws(RPCError) {
                let answer = try await sender.send(request, to: name, timeoutMilliseconds: timeoutMilliseconds)
                answers.append((name, answer))
            } catch {
                // Stop here, because the other nodes would reject the same credentials.
                if error.code == .permissionDenied || error.code == .unauthenticated {
                    throw AdminFailure("\(name): \(error)", code: error.code)
                }
            }
        }
        return answers
    }
}
