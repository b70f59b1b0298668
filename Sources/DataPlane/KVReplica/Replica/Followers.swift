package import KVCore
import KVMembership

/// How far a shard's replication log has come at all of its replicas (rule S3 of docs/internals/replication.md).
package struct Watermarks: BitwiseCopyable, Equatable {
    /// All replicas have the entries up to this one in memory.
    package var replicated = Version.none
    /// The entries up to this one are replicated, and on as many disks as the view demands.
    var commit = Version.none
}

/// The primary's record of another replica in one view. The primary replicates with AppendEntries requests, which carry
/// a batch of entries and the watermarks for each shard.
package struct Follower: BitwiseCopyable {
    package enum State: BitwiseCopyable {
        /// The follower's position is unknown. This is the state in a new view, and after an AppendEntries request has
        /// failed.
        case unknown
        /// An empty batch has been sent to ask for the follower's position.
        case asked
        /// The follower's position is known, and it is sent each new entry once.
        case streaming
    }

    /// False for a joining replica, whose disk does not count.
    let isMember: Bool
    /// For the `ReplicationSender`: the index of the follower's link, and whether an empty batch is queued on it.
    package var link: Int?
    package var isQueued = false

    package private(set) var state = State.unknown
    /// The newest entry and the watermarks that were sent.
    package private(set) var sent = Version.none
    private(set) var told = Watermarks()
    /// The newest entries that the follower has reported in its memory and on its disk.
    private(set) var last = Version.none
    private(set) var flushed = Version.none
    /// The number of failures so far. Each batch carries it, so that batches sent before a failure do not count as new
    /// failures.
    private var round: UInt64 = 0
    /// The tail's position after `sent`.
    private var position = 0

    init(isMember: Bool) { self.isMember = isMember }

    /// Appends a batch with the next entries that fit into `maxBytes`. Only the first entry of a message may exceed it.
    mutating func appendBatch(
        shard: Int,
        view: UInt64,
        _ watermarks: Watermarks,
        from tail: borrowing Tail,
        maxBytes: Int,
        to batches: inout [UInt8]
    ) -> EntryBatch {
        var entries = UnsafeRawBufferPointer(start: nil, count: 0)
        if state == .unknown { state = .asked }
        if state == .streaming, maxBytes > 0, let next = tail.entries(from: position, maxBytes: maxBytes),
            next.bytes.count <= maxBytes || batches.isEmpty
        {
            (entries, sent, position) = next
        }
        told = watermarks
        let batch = EntryBatch(
            shard: UInt32(shard),
            entryBytes: UInt32(entries.count),
            view: view,
            watermarks: watermarks,
            sent: sent,
            round: round
        )
        batches.append(bytesOf: batch)
        batches.append(contentsOf: entries)
        return batch
    }

    /// Records the follower's answer to a batch, and returns whether its `state` has changed.
    mutating func take(_ answer: FollowerPosition, for batch: EntryBatch, tail: borrowing Tail) -> Bool {
        let isAnswered = answer.view == batch.view
        if isAnswered {
            last = max(last, min(answer.last, tail.last))
            noteFlush(through: min(answer.flushed, last))
        }
        guard batch.round == round else { return false }
        if !isAnswered || answer.last < batch.sent {
            RareBranch.followerAskedAgain.reach()
            state = .unknown
            round += 1
            sent = .none
            return true
        }
        guard state == .asked else { return false }
        state = .streaming
        sent = last
        position = tail.position(after: last)
        return true
    }

    mutating func noteFlush(through version: Version) { flushed = max(flushed, version) }

    /// Traps if this record contradicts the primary's own state.
    func checkInvariants(view: UInt64, _ watermarks: Watermarks, tail: borrowing Tail) {
        precondition(sent <= tail.last && position <= tail.end, "only appended entries are sent")
        precondition(last <= tail.last && flushed <= tail.last, "a follower counts only for the primary's entries")
        precondition(state == .streaming || sent.isNone, "entries go only to a follower whose position is known")
        precondition(told.replicated <= watermarks.replicated, "S3: an entry stays replicated")
        precondition(told.commit <= watermarks.commit, "S3: an entry stays committed")
        if !last.isNone, watermarks.replicated > Version(view: view, count: 0) {
            precondition(last >= watermarks.replicated, "S3: every follower has the replicated entries")
        }
    }
}

/// The other replicas of a primary's view, and what their reports prove.
package struct Followers {
    /// The followers' nodes. They are kept apart, so that copying a `Follower` counts no references.
    package let nodes: [String]
    private var all: [Follower]

    init(nodes: [String] = [], members: [String] = []) {
        self.nodes = nodes
        all = nodes.map { Follower(isMember: members.contains($0)) }
    }

    var isEmpty: Bool { all.isEmpty }
    package var indices: Range<Int> { all.indices }

    package subscript(index: Int) -> Follower {
        get { all[index] }
        _modify { yield &all[index] }
    }

    package func index(ofLink link: Int) -> Int? { indices.first { all[$0].link == link } }
    func index(ofNode node: String) -> Int? { nodes.firstIndex(of: node) }

    /// The newest version in the memory of all replicas, if the primary has `own`.
    /// - Parameter countsJoining: false only in mutation tests.
    func inAllMemories(own: Version, countsJoining: Bool = true) -> Version {
        indices.reduce(own) { all[$1].isMember || countsJoining ? min($0, all[$1].last) : $0 }
    }

    /// The newest version on the disks of at least `count` members, if the primary's disk has `own`.
    func onDisks(_ count: Int, own: Version) -> Version {
        func isEnough(_ version: Version) -> Bool {
            indices.count { all[$0].isMember && all[$0].flushed >= version } + (own >= version ? 1 : 0) >= count
        }
        var newest = isEnough(own) ? own : .none
        for index in indices where all[index].flushed > newest && isEnough(all[index].flushed) {
            newest = all[index].flushed
        }
        return newest
    }
}
