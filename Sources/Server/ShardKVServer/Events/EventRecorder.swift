import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVServerProtocol
import KVStatus
import Synchronization

/// Fills a node's `EventLog`. It only looks at the node from time to time, so calls and replication pay nothing for it.
final class EventRecorder: Sendable {
    private struct State {
        var outages = OutageTracker()
        var isolation = OngoingEvents()
        var sampled = OngoingEvents()
        var cutOffSince: MonotonicTime?
        /// When this node was last cut off.
        var cutOffAt: MonotonicTime?
        /// The shards that the node has had to copy since it last had all, and its count of copied bytes then.
        var copy: (shards: Set<Int>, bytesBefore: Int) = ([], 0)
        var copyingAt = MonotonicTime.zero
        var lastSlowCallID = 0
        var turnedAway = 0
        var shedRequests = 0
    }

    private static let slowCallMicroseconds: UInt64 = 50_000
    /// These work in short steps, so they seem slow only when the process is short of CPU.
    private static let steppedCalls: Set = ["GetStatus", "GetTop", "GetShardContents"]
    private static let slowFlushMicroseconds = 50_000
    private static let saturatedPercent = 95
    /// The planner moves shards in several rounds, which count as one copy if they are no further apart.
    private static let copyPauseMilliseconds: UInt64 = 5000
    /// For this long after a start or an outage, unstable links and missing members are no news.
    private static let settlingMilliseconds: UInt64 = 20_000
    /// The problems that are no accidents, only follow from others, or outlast their cause.
    private static let uneventfulProblems: Set<Problem.Kind> = [
        .plannerWaits, .shardsExposed, .shardsWait, .cannotServe, .redisLimit, .scriptFails, .certificateExpires,
    ]

    private let node: Node
    private let state = Mutex(State())
    private let stalls = Mutex(StallReporter())

    /// - Parameter found: what the node has read from its disk, if it has one.
    init(_ node: Node, found: ReplayedShards?, now: MonotonicTime) {
        self.node = node
        guard let found, found.incarnation > 0 else { return }
        let text = found.wasClosed ? "restarted" : "restarted after an unclean stop"
        node.events.note(NodeEvent(.restart, at: node.name, text), from: now, to: now)
    }

    /// Call it with each gap between two ticks of the node's timer.
    func observeTimerGap(milliseconds: UInt64, now: MonotonicTime) {
        stalls.withLock { $0.noteGap(milliseconds: milliseconds, at: node.name, now: now, log: node.events) }
    }

    // MARK: Outages and copies

    /// Whether `observeMembership` should be called although no view or link has changed.
    var isFollowingChange: Bool {
        state.withLock { $0.outages.isFollowingOutage || $0.cutOffSince != nil || !$0.copy.shards.isEmpty }
    }

    /// Call it whenever a view or a link has changed. It visits every shard.
    func observeMembership(now: MonotonicTime) {
        let status = node.membershipStatus
        let peers = status.peerObservations
        let isCutOff = status.isCutOff
        let toCopy = status.shardsToCopy
        let copiedBytes = node.copiedBytes
        state.withLock { state in
            state.outages.observe(peers, isCutOff: isCutOff, now: now, log: node.events)

            let lost = peers.filter { $0.isLost && $0.hasAnswered }
            state.cutOffSince = isCutOff ? state.cutOffSince ?? now : nil
            let isolation = NodeEvent(.cutOff, at: node.name, "was cut off from \(lost.map(\.node).sorted().listed)")
            if isCutOff { state.cutOffAt = now }
            state.isolation.update(
                isCutOff && 2 * lost.count > peers.count ? [isolation] : [],
                since: state.cutOffSince ?? now,
                now: now,
                log: node.events
            )

            state.copy.shards.formUnion(toCopy)
            if !toCopy.isEmpty { state.copyingAt = now }
            let isOver = now >= state.copyingAt + Self.copyPauseMilliseconds
            if case let bytes = copiedBytes - state.copy.bytesBefore, bytes > 0, !state.copy.shards.isEmpty {
                let count = state.copy.shards.count
                let size = bytes < 10 << 20 ? "\((bytes + 1023) >> 10) KiB" : "\(bytes >> 20) MiB"
                let event = NodeEvent(.copy, at: node.name, "copied \(size) of \(count) shard\(count == 1 ? "" : "s")")
                node.events.note(event, from: state.copyingAt, to: isOver ? state.copyingAt : nil)
            }
            if isOver { state.copy = ([], copiedBytes) }
        }
    }

    // MARK: Load and problems

    /// Call it with each sample of the load.
    func observe(_ load: LoadSample, _ host: HostUsage, now: MonotonicTime) {
        let status = node.statusWithoutShards
        let slowCalls = node.expensiveCalls
        let start = now.earlier(by: UInt64(load.durationMilliseconds))
        state.withLock { state in
            for call in slowCalls where call.id > state.lastSlowCallID { note(call) }
            state.lastSlowCallID = slowCalls.last?.id ?? 0

            // The problems of a node that is cut off only repeat that.
            let isCutOff = state.cutOffSince.map { $0 <= start } ?? false
            var events = load.ports.compactMap(errors) + (isCutOff ? [] : problems(in: status))
            if let usage = status.connections,
                case let count = usage.turnedAway - exchange(&state.turnedAway, with: usage.turnedAway), count > 0
            {
                let text = "refused clients at its limit of \(usage.limit) connections (--max-connections)"
                events.append(NodeEvent(.connectionLimit, at: node.name, text, count: count))
            }
            if host.flushMicroseconds >= Self.slowFlushMicroseconds {
                let length = NodeEvent.text(milliseconds: UInt64(host.flushMicroseconds / 1000))
                events.append(
                    NodeEvent(.slowDisk, at: node.name, "the disk was slow: an fsync took \(length) on average")
                )
            }
            let shed = Overload.count.load(ordering: .relaxed)
            if shed > exchange(&state.shedRequests, with: shed) || host.busyPercent >= Self.saturatedPercent {
                events.append(
                    NodeEvent(
                        .overload,
                        at: node.name,
                        "an event loop was saturated; run shardkv top to find the busiest clients"
                    )
                )
            }
            let isStalled = node.millisecondsSinceTick > StallReporter.stallMilliseconds
            let stalledAt = stalls.withLock { $0.lastStall }
            let disturbedAt = [state.outages.lastOutageAt, state.cutOffAt].compactMap(\.self).reduce(stalledAt, max)
            let unstable = status.peers.filter { $0.isUnstable && !$0.isLost }.map(\.node).sorted().listed
            if !unstable.isEmpty, now > disturbedAt + Self.settlingMilliseconds {
                events.append(
                    NodeEvent(.network, at: node.name, topic: unstable, "messages to \(unstable) were late or lost")
                )
            }
            // A pause of the process also lengthens the work that it interrupts.
            if stalledAt > start || isStalled {
                events.removeAll { $0.kind == .overload }
            }
            state.sampled.update(events, since: start, now: now, log: node.events)
        }
    }

    private func note(_ call: SlowCall) {
        guard call.microseconds >= Self.slowCallMicroseconds, !Self.steppedCalls.contains(call.command) else { return }
        let milliseconds = call.microseconds / 1000
        let subject = call.command + (call.database.map { " in database \($0)" } ?? "")
        let text = "\(subject) blocked an event loop for \(NodeEvent.text(milliseconds: milliseconds))"
        let details = "\(text), sent by \(NodeEvent.caller(name: call.caller.token, host: call.caller.host))"
        var event = NodeEvent(.slowCall, at: node.name, topic: subject, text, details: details)
        event.author = call.caller.token
        node.events.note(event, from: call.endedAt.earlier(by: milliseconds), to: call.endedAt)
    }

    private func errors(at port: PortLoad) -> NodeEvent? {
        // Clients try commands that may not exist when they connect, so a few ERR are normal.
        let count = Int(clamping: port.failed > 0 ? port.failed : port.refused)
        guard count >= (port.code == "ERR" ? 10 : 1) else { return nil }
        let text = "calls at the \(port.port) port failed with \(port.code)"
        return NodeEvent(.errors, at: node.name, topic: text, text, count: count)
    }

    private func problems(in status: GetStatusResponse) -> [NodeEvent] {
        let etcd = status.etcdMembers.filter { !$0.failure.isEmpty }.map {
            Problem.etcdMemberDown($0.name, address: $0.address, $0.failure)
        }
        let isStarting = status.uptimeMilliseconds < Self.settlingMilliseconds
        return (status.problems.map(Problem.init) + etcd).compactMap { problem in
            if Self.uneventfulProblems.contains(problem.kind) || isStarting && problem.kind == .tooFewMembers {
                return nil
            }
            // A full follower records that event itself.
            if problem.kind == .memoryFull, problem.nodes != [node.name] { return nil }
            // The first words say what it is about, and later ones may have figures that change.
            let topic =
                "\(problem.kind.rawValue): \(problem.summary.split(separator: " ").prefix(4).joined(separator: " "))"
            return NodeEvent(
                .problem,
                at: problem.kind == .nodeSlow ? problem.nodes[0] : node.name,
                topic: topic,
                problem.summary
            )
        }
    }
}
