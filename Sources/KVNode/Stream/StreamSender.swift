import KVCore
import KVMembership
import KVWire

/// Sends the streams of all shards that a node leads: one Store to each other node in each pass of its event loop.
///
/// It belongs to the first loop, and the completions of its Stores run there.
final class StreamSender: @unchecked Sendable {
    /// The Stores of one kind to one node.
    private struct Channel {
        var runs: [UInt8] = []
        var inFlight = 0
    }

    /// The state of sending to one other node.
    private struct Link {
        let node: String
        var entries = Channel()
        /// Their answers wait for a disk, so they must not hold up the entries.
        var flushes = Channel()
        var views: [HeartbeatResponse.ViewEntry] = []
        var viewBytes = 0
        var bytesInFlight = 0
        /// Shards that have more for this node than it can be sent now.
        var blocked: Set<Int> = []
        /// While shards are blocked: how many runs with entries have left, and which was the last one of each shard.
        var runCount: UInt64 = 0
        var lastRuns: [Int: UInt64] = [:]
        /// Shards whose commit it has not been sent, and when that goes alone.
        var commits: [Int] = []
        var commitsDueAt = MonotonicTime.max
        /// After a failure the followers at this node are asked again at `retryAt`, after a pause that grows.
        var pause: UInt64 = 0
        var retryAt = MonotonicTime.zero
        /// The pauses in a row. A success counts only if it stores entries, or if nothing fails for a while.
        var failureCount = 0
        var failedAt = MonotonicTime.zero
        /// A Store with entries has timed out, and none has succeeded since.
        var isOverdue = false
    }

    private unowned(unsafe) let handler: NodeHandler
    private let node: Node
    @exclusivity(unchecked) private var links: [Link] = []
    private var linkIndex: [String: Int] = [:]
    /// Shards whose own disk has to flush.
    @exclusivity(unchecked) private var flushes: [ShardFlush] = []
    /// No link has anything to do before this time.
    @exclusivity(unchecked) private var dueAt = MonotonicTime.max

    private static let maxInFlight = 16
    /// S3: how long a commit waits for a Store to travel with, in milliseconds. The clock counts whole ones.
    private static let commitDelay: UInt64 = 2
    private static let maxPause: UInt64 = 100
    /// The pauses of so many failures add up to about a second.
    private static let maxFailures = 16
    /// With more than this under way, a Store may take as long as a large value does.
    private static let bulkBytes = 1 << 20

    init(_ handler: NodeHandler) {
        self.handler = handler
        node = handler.node
    }

    /// Takes from a stream what its followers have to be sent. The shard is locked.
    func collect(from stream: inout ShardStream, now: MonotonicTime) {
        guard stream.role.isPrimary else { return }
        if stream.flushWanted > stream.flushAsked {
            flushes.append(stream.beginFlush())
            dueAt = .zero
        }
        for index in stream.followers.indices {
            let link = stream.followers[index].link ?? link(to: stream.followers[index].node)
            stream.followers[index].link = link
            if !collect(from: &stream, for: index, into: &links[link], now: now) {
                links[link].blocked.insert(stream.shard)
            }
            dueAt = .zero
        }
    }

    /// False = the link cannot take all of it now.
    private func collect(from stream: inout ShardStream, for index: Int, into link: inout Link, now: MonotonicTime)
        -> Bool
    {
        let room = stream.settings.messageBytes - link.entries.runs.count - link.viewBytes - MemoryLayout<Run>.size
        let maySend = link.entries.inFlight < Self.maxInFlight && room > 0
        switch stream.followers[index].state {
        case .asked: return true
        case .unknown:
            guard maySend, now >= link.retryAt else { return false }
            if let view = stream.publication?.viewEntry {
                link.views.append(view)
                link.viewBytes += view.key.utf8.count + view.value.count + 32
            }
            stream.followers[index].state = .asked
            stream.appendRun(for: index, maxBytes: 0, to: &link.entries.runs)
            return true
        case .streaming: break
        }
        if stream.followers[index].sent < stream.last {
            guard maySend else { return false }
            let before = stream.followers[index].sent
            stream.appendRun(for: index, maxBytes: room, to: &link.entries.runs)
            if stream.followers[index].sent > before,
                stream.followers[index].sent < stream.last || !link.lastRuns.isEmpty
            {
                link.runCount += 1
                link.lastRuns[stream.shard] = link.runCount
            }
        } else if stream.followers[index].sentCommit < stream.commit {
            link.commits.append(stream.shard)
            link.commitsDueAt = min(link.commitsDueAt, now + Self.commitDelay)
        }
        let (sent, asked) = (stream.followers[index].sent, stream.followers[index].flushAsked)
        if asked < min(sent, stream.flushWanted) {
            guard link.flushes.inFlight < Self.maxInFlight, link.flushes.runs.count < stream.settings.messageBytes
            else { return false }
            stream.followers[index].flushAsked = sent
            stream.appendRun(for: index, maxBytes: 0, to: &link.flushes.runs)
        }
        return sent == stream.last
    }

    private func link(to name: String) -> Int {
        if let index = linkIndex[name] { return index }
        linkIndex[name] = links.count
        links.append(Link(node: name))
        return links.count - 1
    }

    /// Sends what was collected.
    /// - Returns: when it has to be called again at the latest.
    @inline(__always)
    func send(now: MonotonicTime) -> MonotonicTime {
        if now >= dueAt { sendDue(now: now) }
        return dueAt
    }

    private func sendDue(now: MonotonicTime) {
        dueAt = .max
        if !flushes.isEmpty { node.flush(exchange(&flushes, with: [])) {} }
        for index in links.indices {
            let hasWindow = links[index].entries.inFlight < Self.maxInFlight
            if hasWindow, !links[index].entries.runs.isEmpty || now >= links[index].commitsDueAt { addCommits(index) }
            let wasFull = !links[index].entries.runs.isEmpty || !links[index].flushes.runs.isEmpty
            if !links[index].entries.runs.isEmpty { send(on: index, flushes: false, now: now) }
            if !links[index].flushes.runs.isEmpty { send(on: index, flushes: true, now: now) }
            // The next completion looks at a link without a window again.
            guard links[index].entries.inFlight < Self.maxInFlight else { continue }
            dueAt = min(dueAt, links[index].commitsDueAt)
            guard !links[index].blocked.isEmpty else {
                if !links[index].lastRuns.isEmpty { links[index].lastRuns = [:] }
                continue
            }
            if wasFull || links[index].retryAt != .zero && now >= links[index].retryAt { unblock(index) }
            if now >= links[index].retryAt {
                links[index].retryAt = .zero
            } else {
                dueAt = min(dueAt, links[index].retryAt)
            }
        }
    }

    private func addCommits(_ link: Int) {
        while links[link].entries.runs.count + links[link].viewBytes < node.table.settings.messageBytes {
            guard let shard = links[link].commits.popLast() else { return links[link].commitsDueAt = .max }
            handler.withStream(shard) { stream in
                guard let index = stream.followers.firstIndex(where: { $0.link == link }),
                    stream.followers[index].state == .streaming, stream.followers[index].sentCommit < stream.commit
                else { return }
                stream.appendRun(for: index, maxBytes: 0, to: &links[link].entries.runs)
            }
        }
    }

    /// The shard that has waited longest goes first into the next Store, so that busy shards starve no other.
    private func unblock(_ link: Int) {
        let lastRuns = links[link].lastRuns
        let shards = exchange(&links[link].blocked, with: []).sorted {
            (lastRuns[$0] ?? 0, $0) < (lastRuns[$1] ?? 0, $1)
        }
        handler.dueShards.insert(contentsOf: shards, at: 0)
    }

    private func send(on link: Int, flushes: Bool, now: MonotonicTime) {
        var request = StoreRequest(runs: [], now: now.milliseconds, flushes: flushes)
        if flushes {
            request.runs = exchange(&links[link].flushes.runs, with: [])
            links[link].flushes.inFlight += 1
        } else {
            request.runs = exchange(&links[link].entries.runs, with: [])
            links[link].entries.runs.reserveCapacity(min(request.runs.count, 64 << 10) + 256)
            request.views = exchange(&links[link].views, with: [])
            links[link].viewBytes = 0
            links[link].entries.inFlight += 1
        }
        links[link].bytesInFlight += request.runs.count
        let times = node.times
        let timeout = links[link].bytesInFlight > Self.bulkBytes ? times.bulk : flushes ? times.flush : times.silence
        // The handler owns this sender, and has to live as long.
        nonisolated(unsafe) let handler = handler
        node.environment.send(request, to: links[link].node, timeoutMilliseconds: UInt32(timeout)) {
            [runs = request.runs] result in
            withExtendedLifetime(handler) { self.end(runs, on: link, flushes: flushes, result) }
        }
    }

    private func end(_ runs: [UInt8], on link: Int, flushes: Bool, _ result: Result<StoreResponse, RPCError>) {
        if flushes { links[link].flushes.inFlight -= 1 } else { links[link].entries.inFlight -= 1 }
        links[link].bytesInFlight -= runs.count
        let positions = (try? result.get())?.positions ?? []
        var (offset, isCurrent, hasFailed, hasStored) = (0, false, false, false)
        runs.withUnsafeBytes { runs in
            _ = Run.forEach(in: runs) { run, _ in
                var position = StreamPosition()
                if offset + MemoryLayout<StreamPosition>.size <= positions.count {
                    position = positions.withUnsafeBytes {
                        $0.loadUnaligned(fromByteOffset: offset, as: StreamPosition.self)
                    }
                }
                offset += MemoryLayout<StreamPosition>.size
                guard handler.withStream(Int(run.shard), { $0.take(position, for: run, from: link) }) else { return }
                isCurrent = true
                if run.entryBytes > 0 { hasStored = true }
                if position.view != run.view || position.last < run.sent { hasFailed = true }
            }
        }
        dueAt = .zero
        guard hasFailed else {
            if hasStored { (links[link].pause, links[link].failureCount) = (0, 0) }
            if links[link].isOverdue, hasStored {
                links[link].isOverdue = false
                node.step(.answered(node: links[link].node))
            }
            if !links[link].blocked.isEmpty { unblock(link) }
            return
        }
        let now = node.environment.now
        if now >= links[link].retryAt {
            if now > links[link].failedAt + node.times.lease { (links[link].pause, links[link].failureCount) = (0, 0) }
            links[link].failedAt = now
            links[link].failureCount += 1
            links[link].retryAt = now + links[link].pause
            links[link].pause = min(Self.maxPause, 2 * links[link].pause + 2)
        }
        // R8: a replica that answers heartbeats, but takes no entries, is dropped all the same.
        var isStuck = links[link].failureCount >= Self.maxFailures
        if case .failure(let error) = result, [.deadlineExceeded, .invalidArgument].contains(error.code) {
            isStuck = true
            links[link].isOverdue = !flushes && error.code == .deadlineExceeded
        }
        if isCurrent, isStuck {
            node.step(.unanswered(node: links[link].node))
        }
    }
}
