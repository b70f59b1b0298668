/// Switches that each disable one replication rule, for mutation tests. Each case gives the rule's number in
/// docs/internals/replication.md or docs/internals/change-capture.md, and describes the bug that the switch introduces.
///
/// A view is a shard's replica list, and its members are the in-sync replicas. A member's read lease needs a grant from
/// every other replica.
///
/// An entry is one write in a shard's replication log, and is committed by rule S3. A recovery restarts
/// a shard that has lost all members from one node's copy; a copy's position is its last version.
public enum Ablation: String, Sendable, CaseIterable {
    /// R1: any connection may call the methods that are reserved for servers.
    case membership
    /// R7: members read without a lease.
    case lease
    /// R7: a grant is timed from its arrival, instead of from its request.
    case sentAt = "sent-at"
    /// R7: a grant counts even if it comes from a different process of the node than the one that the view names,
    /// and the heartbeats of a replaced process count for its node's link.
    case twins
    /// R7: the members of a durable shard below its minimum answer reads without the registry.
    case registryLease = "registry-lease"
    /// R7: the winner of a recovery serves before the leases of absent members have expired.
    case winnerPause = "winner-pause"
    /// P1: a grant comes without the views that its requester lacks.
    case grantViews = "grant-views"
    /// P1: a grantor remembers only its last grant, although an earlier one had longer terms.
    case longestGrant = "longest-grant"
    /// P2: a member has a lease although one grant is not even valid.
    case validGrants = "valid-grants"
    /// P2: a member has a lease although two grants are no longer fresh.
    case freshGrants = "fresh-grants"
    /// P3: a primary makes entries while a dropped replica has a fresh grant from it.
    case primaryWait = "primary-wait"
    /// P3: a follower takes entries while a dropped replica has a fresh grant from it.
    case followerWait = "follower-wait"
    /// P3: the next view ends that wait.
    case lastingWait = "lasting-wait"
    /// P3: a lone member waits only until its grants are no longer fresh.
    case loneWait = "lone-wait"
    /// P4: a replica keeps its lease while it proposes to leave.
    case resignation
    /// P5: a shard is recovered while a replica that has not answered may hold a lease.
    case recoveryWait = "recovery-wait"
    /// P6: one member's accusation suffices to drop another.
    case agreement
    /// R8: a member is dropped without fresh reports on the links.
    case wait
    /// R8: a node ignores what other nodes report about the health of their connections.
    case rows
    /// R8: in a partition, a member does not let a better-connected group act first.
    case betterGroup = "better-group"
    /// R8: the wait for a better-connected group also elapses while the registry is unreachable.
    case registryWait = "registry-wait"
    /// R8: heartbeats are never padded, so a link that loses large packets looks healthy.
    case padding
    /// R8: nodes that hear each other need new connections to work together. Only the simulation's dialer obeys this.
    case detour
    /// R9: a returning replica trusts the entries that it had not committed.
    case tailSuspects = "tail-suspects"
    /// R9: a returning replica copies only newer records, although its source has removed tombstones that it missed.
    case catchUpPurge = "catch-up-purge"
    /// R9: a returning replica trusts its old commit, although the shard has been recovered from another copy since.
    case catchUpLog = "catch-up-log"
    /// R9: like `catchUpPurge`, but only if the replica resumes an interrupted copy.
    case resumedPurge = "resumed-purge"
    /// R9: like `catchUpLog`, but only if the replica resumes an interrupted copy.
    case resumedLog = "resumed-log"
    /// R9: a returning replica leaves records on its disk that were never committed.
    case suspects
    /// R9: all former members catch up at once, which leaves no exact copy besides the members'.
    case spareCopy = "spare-copy"
    /// R9: a recovery does not get the consistent copy that a disk has kept during a catch-up.
    case diskCopy = "disk-copy"
    /// R9: a checkpoint replaces that copy before the catch-up is complete.
    case carriedCopy = "carried-copy"
    /// R10: the disk of any one member counts as proof that no durable write is lost.
    case missingHolders = "missing-holders"
    /// R10: a recovery resumes from any copy, regardless of its position.
    case greatestPosition = "greatest-position"
    /// R10: a recovery does not wait for former replicas.
    case formerReplicas = "former-replicas"
    /// R10: a replica that left before the last acknowledged write is accepted as proof that no write was lost.
    case lastWritable = "last-writable"
    /// R10: a shard is recovered without waiting for absent members, although its writes are not durable.
    case absentMembers = "absent-members"
    /// R10: a silent node is left out although only one of the last members has reported its copy.
    case secondVoucher = "second-voucher"
    /// R10: a shard is recovered automatically although its members have restarted without complete disks.
    case missingDisks = "missing-disks"
    /// R11: a member removes tombstones that are not committed.
    case committedTombstones = "committed-tombstones"
    /// R12: a process starts without asking the running nodes whether the registry is stale.
    case admission
    /// R19: a node follows any generation of the registry, even after it has promised a later one.
    case generation
    /// R13: a replica rejects entries when it is at its memory limit.
    case fullReplica = "full-replica"
    /// R13: a joining node keeps its old records in memory until it has copied the new ones, and when it is full, the
    /// shards that it joins refuse writes.
    case makingRoom = "making-room"
    /// R14: a replica becomes a member before it has flushed the records that it copied.
    case kept
    /// R14: a joining replica does not log that its copy is inconsistent while it catches up.
    case inconsistentRecord = "inconsistent-record"
    /// R14: an entry without records does not advance the position in the write-ahead log.
    case positionRecord = "position-record"
    /// R14: the write-ahead log does not record that a copy was erased.
    case erasedRecord = "erased-record"
    /// R14: a durable write waits only for the primary's disk.
    case flushed
    /// R15: a dropped replica erases its records.
    case keepCopy = "keep-copy"
    /// R16: a copy with records that its shard lacks is overwritten without a backup.
    case quarantine
    /// R16: a returning disk does not save the writes that a recovery without a gap has left out.
    case savedWrites = "saved-writes"
    /// R17: a replica stays in the view although its disk has failed.
    case failedDisk = "failed-disk"
    /// R18: a dropped member stops being a holder before the remaining members have flushed.
    case holders
    /// R18: a view says that all writes are durable before the replicas have flushed the earlier ones.
    case raisedLevel = "raised-level"
    /// S1: a write whose condition fails makes no entry.
    case entryForEveryWrite = "entry-for-every-write"
    /// S1: each replica expires values by its own clock.
    case primaryExpires = "primary-expires"
    /// S2: a replica applies an entry although an earlier one is missing.
    case inOrder = "in-order"
    /// S2: a replica applies the entries of any view.
    case oneView = "one-view"
    /// S3: the commit does not wait for joining replicas.
    case joiningCounts = "joining-counts"
    /// S4: a write, a read, a retry or a page is answered without waiting for its commit.
    case holdWrite = "hold-write"
    case holdRead = "hold-read"
    case holdRetry = "hold-retry"
    case holdPage = "hold-page"
    /// S4: the winner of a recovery answers reads before its first commit.
    case firstCommit = "first-commit"
    /// S4: a shard accepts and acknowledges writes while it has fewer than its minimum of members.
    case minMembers = "min-members"
    /// S5: a retried call is executed again.
    case deduplication
    /// S5: a joining replica does not copy the deduplication table.
    case copyCalls = "copy-calls"
    /// S5: a joining replica copies only the first page of the deduplication table.
    case callPages = "call-pages"
    /// S5: a call that the table has forgotten counts as new.
    case cutoff
    /// S5: a shard that has lost its deduplication table accepts calls from before the loss.
    case lossCutoff = "loss-cutoff"
    /// S5: the entry of a forwarded Run omits the replies, which no other node has.
    case forwardedReplies = "forwarded-replies"
    /// S5: a node that retries its own Run does not keep the replies that the entry omits.
    case keptReplies = "kept-replies"
    /// S5: a node that retries a forwarded Run does not put the stored values back into the replies.
    case restoredReplies = "restored-replies"
    /// S6: a retried Run that changes nothing makes no entry.
    case firstAttempt = "first-attempt"
    /// S6: a Run that changes nothing makes no entry, although the primary has no lease.
    case refusalLease = "refusal-lease"
    /// S6: a Run that changes nothing is answered before the records that it has read are committed.
    case holdRefusal = "hold-refusal"
    /// S6: a Run skips a renewal because of a deadline that an earlier primary has set.
    case slackView = "slack-view"
    /// S6: a Run skips a renewal although less than the TTL remains.
    case slackRemains = "slack-remains"
    /// S6: a Run skips a renewal that shortens a life by more than the slack.
    case slackBound = "slack-bound"
    /// S6: a primary without a lease answers reads without committing an empty entry to confirm that it is still the
    /// primary.
    case emptyEntry = "empty-entry"
    /// S6: a Touch with slack relies on a deadline that an earlier primary has set.
    case ownDeadline = "own-deadline"
    /// S6: a page leaves out a value that is past its deadline, without expiring it.
    case pageExpires = "page-expires"
    /// S7: a new primary accepts writes before it has collected the other replicas' entries.
    case gather
    /// S8: a joining replica does not skip ahead when its primary's committed version is beyond its own last entry.
    case skipAhead = "skip-ahead"
    /// S8: a joining replica removes tombstones that are newer than a page in flight.
    case joinerTombstones = "joiner-tombstones"
    /// S8: a Touch sends a joining replica only the new deadline.
    case wholeRecords = "whole-records"
    /// S9: a joining replica becomes a member as soon as it has copied the records, without waiting for a commit in its
    /// view.
    case caughtUp = "caught-up"
    /// S10: a follower sends a receipt before it has flushed the entry.
    case receiptFlush = "receipt-flush"
    /// S10: a follower sends a receipt although the commit needs the primary's disk too.
    case receiptQuorum = "receipt-quorum"
    /// S10: a follower sends a receipt while a replica is joining.
    case receiptJoining = "receipt-joining"
    /// S10: a follower sends a receipt for an entry of an earlier view.
    case receiptView = "receipt-view"
    /// W1: a member removes tombstones that a watcher will need after its pass over the table.
    case passTombstones = "pass-tombstones"
    /// W2: a watcher gets changes before they are committed.
    case holdWatch = "hold-watch"
    /// W3: a watch continues although tombstones newer than its cursor have been removed.
    case watchPurge = "watch-purge"
    /// W4: a node that is cut off lets its watchers keep waiting.
    case isolatedWatch = "isolated-watch"
    /// F1: a watch of messages continues after one that has expired.
    case messageGaps = "message-gaps"
    /// F2: a watch of removals stays at a replica that is not the primary.
    case primaryRemovals = "primary-removals"
    /// F3: a watcher of a list leaves without passing its turn on.
    case passTurn = "pass-turn"
    /// F4: a subscription is confirmed before the other nodes have heard of it.
    case subscriberReports = "subscriber-reports"
    /// L1: a new Lock takes a free lock although others are queued for it.
    case lockQueue = "lock-queue"
    /// L2: a retried Lock goes to the end of the queue.
    case lockRetry = "lock-retry"
    /// L3: a node does not release a lock that it acquired for a caller that has disconnected.
    case abandonedLock = "abandoned-lock"
    /// L4: a Lock may still be granted after its owner's Delete.
    case lockWithdrawal = "lock-withdrawal"
    /// S11: a write is executed although its timeout has passed.
    case writeAge = "write-age"
    /// S11: bytes that arrive after a node was cut off count as newly sent.
    case absences
    /// S11: after a stall, a node executes the writes of clients that have closed their connections.
    case closedConnections = "closed-connections"
    /// C1: a snapshot does not save the records that are replaced while it is read.
    case savedRecords = "saved-records"
    /// C2: the changes since a position lack the deleted keys.
    case deletedChanges = "deleted-changes"
    /// C2: the changes since a position lack the values that have expired.
    case expiredChanges = "expired-changes"
    /// C3: a replica reports changes although it cannot know all of them.
    case changeGaps = "change-gaps"
    /// M7: a native call may use the layout that its Redis database does not have.
    case oneLayout = "one-layout"
    /// M8: a primary does not write a lost layout record again, and treats its database as unsharded.
    case layoutNote = "layout-note"
    /// A2: no full backup follows a gap.
    case backupAfterGap = "backup-after-gap"
    /// A3: a restore applies rounds although an earlier one is missing.
    case unbrokenChain = "unbroken-chain"
}

/// The rules that are disabled on a node. Only a test build, which defines `ABLATIONS`, can disable any.
public struct Ablations: Sendable, Hashable, ExpressibleByArrayLiteral {
    #if ABLATIONS
        private let rules: [Ablation]

        package init(_ rules: some Sequence<Ablation>) { self.rules = Array(rules) }

        package func contains(_ rule: Ablation) -> Bool { !rules.isEmpty && rules.contains(rule) }
    #else
        package init(_ rules: some Sequence<Ablation>) {
            precondition(Array(rules).isEmpty, "this build keeps all rules: build it with SHARDKV_ABLATIONS=1")
        }

        /// Whether the rule is disabled, which it never is in this build.
        @inlinable
        public func contains(_ rule: Ablation) -> Bool { false }
    #endif

    /// Disables these rules.
    public init(arrayLiteral rules: Ablation...) { self.init(rules) }
}
