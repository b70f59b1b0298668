import KVCore
import KVMembership

/// The primary's record of another replica's progress. The primary replicates with Store requests, which carry a run (a
/// batch of entries and the commit) for each shard.
///
/// An entry is one write in the shard's replication log. The commit is the newest version that all replicas have, and a
/// view is one numbered list of the shard's replicas. Rules such as S4 are those of docs/replication.md.
struct Follower {
    enum State {
        /// The follower's position is unknown. This is the state in a new view, and after a Store has failed.
        case unknown
        /// An empty run has been sent to ask for the follower's position.
        case asked
        /// The follower's position is known, and it is sent each new entry once.
        case streaming
    }

    let node: String
    /// Whether a commit needs this follower's acknowledgement.
    let counts: Bool
    /// The index of the follower's link in the `StreamSender`, or nil until the sender has assigned one.
    var link: Int?
    var state = State.unknown
    /// The number of failures so far. Each run carries it, so that runs sent before a failure do not count as new
    /// failures.
    var round: UInt64 = 0
    /// The buffer position of the first entry not yet sent to the follower, and the version of the entry before it.
    var position = 0
    var sent = Version.none
    var sentCommit = Version.none
    var flushAsked = Version.none
    /// The newest version sent in a run that the follower acknowledges without waiting for its disk.
    var probed = Version.none
    /// The sequence number of the last Store that both asked for a disk flush and carried entries of this shard.
    var flushingStore: UInt64 = 0
    /// Whether the sender has queued an empty, non-urgent run for this follower.
    var isQueued = false
    /// The newest version and the disk position that the follower has reported in this view.
    var last = Version.none
    var disk = DiskPosition()

    /// Whether an empty run is needed: to tell the follower the commit, or to have entries acknowledged before their
    /// flush.
    func needsRun(commit: Version) -> Bool { state == .streaming && (sentCommit < commit || max(last, probed) < sent) }
}

/// The versions up to which a shard's held responses may be sent (S4).
struct StreamProgress {
    let generation: UInt64
    let commit: Version
    let acknowledged: Version
    /// The combined disk position of all replicas. Only the primary knows it; on other replicas it is nil.
    let disks: DiskPosition?
}

/// The primary sends its uncommitted entries to the other replicas, and commits each once all of them have it (S2, S3).
extension ShardStream {
    var progress: StreamProgress {
        var disks = disk
        for index in followers.indices where keeps(.flushed) {
            disks.flushed = min(disks.flushed, followers[index].disk.flushed)
            disks.lost = max(disks.lost, followers[index].disk.lost)
        }
        if !disks.lost.isNone, awaitsLeaving { disks.flushed = .none }
        return StreamProgress(
            generation: generation,
            commit: commit,
            acknowledged: acknowledged,
            disks: role.isPrimary ? disks : nil
        )
    }

    /// Whether a replica whose disk has failed is about to leave the view (R17). Durable writes wait for that, and then
    /// succeed without it.
    private var awaitsLeaving: Bool {
        guard let replicaState else { return false }
        return replicaState.mayLeave && !disk.lost.isNone
            || followers.contains { !$0.disk.lost.isNone && replicaState.othersThatMayLeave.contains($0.node) }
    }

    /// Schedules a new entry to be sent, or commits it at once if there are no other replicas.
    @inline(__always)
    mutating func replicate() {
        if followers.isEmpty { raiseCommit(to: last) } else { loops.notifySender() }
    }

    /// Asks all replicas to flush through this version, because a durable write is waiting.
    mutating func wantFlush(through version: Version) {
        flushWanted = max(flushWanted, version)
        loops.notifySender()
        loops.notifyWaiting()
    }

    /// Asks for this version to be acknowledged from memory, because a response needs its commit but no flush.
    @inline(__always)
    mutating func awaitCommit(of version: Version) {
        guard version > awaited else { return }
        awaited = version
        loops.notifySender()
    }

    /// Asks for this version's commit to be sent to the other replicas as soon as it happens, instead of with a later
    /// entry (S3).
    mutating func announceCommit(of version: Version) {
        (awaited, commitWanted) = (max(awaited, version), max(commitWanted, version))
        loops.notifySender()
    }

    /// Appends a run for a follower: the next entries that fit into `maxBytes`, and the commit.
    mutating func appendRun(for index: Int, maxBytes: Int, to runs: inout [UInt8]) -> EntryRun {
        var next = UnsafeRawBufferPointer(start: nil, count: 0)
        if followers[index].state == .streaming, maxBytes > 0 {
            let position = max(followers[index].position, tail.start)
            // Only the first entry of a message may exceed `maxBytes`.
            if let (bytes, last) = entries(from: position, maxBytes: maxBytes), bytes.count <= maxBytes || runs.isEmpty
            {
                next = bytes
                (followers[index].position, followers[index].sent) = (position + bytes.count, last)
            }
        }
        followers[index].sentCommit = commit
        let run = EntryRun(
            shard: UInt32(shard),
            entryBytes: UInt32(next.count),
            view: view,
            commit: commit,
            sent: followers[index].sent,
            round: followers[index].round
        )
        runs.append(bytesOf: run)
        runs.append(contentsOf: next)
        return run
    }

    /// Processes a follower's response to a run. `position.view` is 0 if the Store has failed.
    /// - Returns: whether the run was for a follower of the view in force.
    mutating func take(_ position: StreamPosition, for run: EntryRun, from link: Int) -> Bool {
        guard run.view == view, let index = followers.firstIndex(where: { $0.link == link }) else { return false }
        let isAnswered = position.view == view
        if isAnswered {
            followers[index].last = max(followers[index].last, min(position.last, last))
            if position.disk.flushed > followers[index].disk.flushed || position.disk.lost > followers[index].disk.lost
            {
                followers[index].disk.flushed = max(followers[index].disk.flushed, position.disk.flushed)
                followers[index].disk.lost = max(followers[index].disk.lost, position.disk.lost)
                loops.notifyWaiting()
            }
            var least = last
            for index in followers.indices where followers[index].counts { least = min(least, followers[index].last) }
            if least > commit { loops.notifySender() }
            raiseCommit(to: least)
        }
        guard run.round == followers[index].round else { return true }
        if !isAnswered || position.last < run.sent {
            followers[index].state = .unknown
            followers[index].round += 1
            (followers[index].sent, followers[index].flushAsked, followers[index].probed) = (.none, .none, .none)
            loops.notifySender()
        } else if followers[index].state == .asked {
            followers[index].state = .streaming
            followers[index].sent = followers[index].last
            followers[index].position = self.position(after: followers[index].last)
            loops.notifySender()
        }
        return true
    }
}
