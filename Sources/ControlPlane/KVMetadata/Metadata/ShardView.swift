package import KVCore

/// The current replicas of a shard. The registry (the cluster's metadata store) has one sequence of views for each
/// shard, and only a compare-and-set replaces a view with the next (R2).
///
/// The view's primary orders the shard's writes into a replication log. If all members are lost, a recovery starts a
/// new replication log from the best surviving copy.
///
/// Members are the in-sync replicas. Tags such as R2 and S5 name rules of docs/internals/replication.md.
package struct ShardView: Sendable, Hashable {
    /// A node's replica of one shard. The node counts as a new replica after it restarts, or is dropped and joins
    /// again.
    package struct Replica: Sendable, Hashable {
        package var node: String
        /// The node's incarnation, a number that grows with each restart.
        package var incarnation: UInt64
        /// The id of the server process, used to check whether that process has exited.
        package var process: UInt64
        /// The number of the view in which the replica joined.
        package var joined: UInt64
        /// The id of the replica's data directory, or nil if it has no disk.
        package var disk: UInt64?
        package var unknownFields = UnknownFields()

        package var hasDisk: Bool { disk != nil }

        package init(node: String, incarnation: UInt64, process: UInt64, joined: UInt64, disk: UInt64? = nil) {
            self.node = node
            self.incarnation = incarnation
            self.process = process
            self.joined = joined
            self.disk = disk
        }
    }

    /// A replica that has left the view. It keeps its data until a better copy is complete (R15).
    package struct Former: Sendable, Hashable {
        package var replica: Replica
        /// The number of the first view without this replica, or 0 if it never became a member.
        package var leftIn: UInt64
        /// When the replica left, in milliseconds since 1970.
        package var wallMilliseconds: UInt64
        /// The replica's `Holder.minPosition` while it is still a holder, and otherwise nil.
        package var minPosition: Version?
        package var unknownFields = UnknownFields()

        package var isHolder: Bool { minPosition != nil }

        package init(replica: Replica, leftIn: UInt64, wallMilliseconds: UInt64, minPosition: Version? = nil) {
            self.minPosition = minPosition
            self.replica = replica
            self.leftIn = leftIn
            self.wallMilliseconds = wallMilliseconds
        }
    }

    /// A replica whose disk counts towards the view's `durableCopies`: a member, or a former member that the remaining
    /// ones are not yet known to have made up for (R18).
    package struct Holder: Sendable, Hashable {
        package let replica: Replica
        /// The position that the disk had when the replica became a member. A disk that shows less has lost records.
        package let minPosition: Version
        /// The number of the first view without this replica, or `.max` for a member.
        package let leftIn: UInt64
    }

    /// A recovery that may have left records behind, namely those with a version above `position` from a view before
    /// `view`. A copy that has such records is saved as a backup before its node rejoins (R16).
    package struct Gap: Sendable, Hashable {
        package var view: UInt64
        package var position: Version
        /// The number of the view that has recorded a completed repair from backups, or 0.
        package var repairedIn: UInt64 = 0
        /// The last position of that repair's backups.
        package var repairedThrough = Version.none
        package var unknownFields = UnknownFields()

        package init(view: UInt64, position: Version) {
            self.view = view
            self.position = position
        }

        package func contains(_ version: Version) -> Bool { position < version && version.view < view }
    }

    /// A recovery that may have lost acknowledged writes (R10).
    package struct Loss: Sendable, Hashable {
        /// The extent of the loss, from the mildest to the worst. The registry stores the raw values.
        package enum Kind: String, Sendable, CaseIterable {
            /// The view promised no copies on disks, and the shard's most recent writes may be missing.
            case recentWrites
            /// A disk has returned with committed writes that a recovery without it has left out, and has saved them.
            /// That recovery has trusted a disk that was rolled back (R16).
            case savedWrites
            /// The shard was rolled back to a consistent but older copy.
            case olderCopy
            /// The shard continued with a copy that was damaged or catching up, so transactions may be torn.
            case inconsistentCopy = "mixedCopy"
            /// The shard began empty.
            case everything
        }

        package var kind: Kind
        /// The number of the view that the recovery created.
        package var view: UInt64
        /// The members that lost their records.
        package var nodes: [String]
        /// The node from whose copy the shard was recovered.
        package var source: String
        /// The time of the recovery, in milliseconds since 1970.
        package var wallMilliseconds: UInt64
        package var unknownFields = UnknownFields()

        package init(kind: Kind, view: UInt64, nodes: [String], source: String, wallMilliseconds: UInt64) {
            self.kind = kind
            self.view = view
            self.nodes = nodes
            self.source = source
            self.wallMilliseconds = wallMilliseconds
        }
    }

    /// The view's number. It is at least 2, because requests use 0 and 1 to mean "no view".
    package var number: UInt64
    /// The in-sync replicas, which receive writes and serve reads. The first one is the primary.
    package var members: [Replica]
    /// The replicas that are still copying the shard. They receive writes, but serve no reads yet.
    package var joining: [Replica]
    /// The replicas that have left but keep their data. Once all nodes in the shard map are members, only holders
    /// remain.
    package var former: [Former] = []
    /// The number of members that the shard needs to accept writes.
    package var minMembers = 1
    /// The number of the last view that had its minimum of members. No later view has acknowledged a write.
    package var lastWritable: UInt64 = 0
    /// Whether a commit in this view needs flushes. With disks, only views stored by release 0.3.0 can lack it.
    package var isDurable = false
    /// Every committed entry is on the disks of this many `holders`. With 0 the view promises nothing (R18).
    package var durableCopies = 0
    /// The number of the last view whose no-op entry is known to have been committed on disks, or 0. A copy from
    /// before that view lacks committed entries, whatever else speaks for it (R10).
    package var lastCommitted: UInt64 = 0
    /// Whether a recovery has left out a member that may still answer reads, so that the winner must pause before it
    /// serves (R7). It is cleared after the next commit.
    package var needsPause = false
    /// The process that has proposed this view in order to leave, and has given up its lease before (P4).
    package var resigned: UInt64?
    /// The members that were dropped since the last known commit, and may still hold leases (P5).
    package var dropped: [Replica] = []

    /// The number of the view in which the shard's replication log began: its first view, or that of its last recovery.
    package private(set) var logStart: UInt64
    /// The `Holder.minPosition` of the members with which the current replication log started, or `.none` if it started
    /// empty.
    package private(set) var base = Version.none
    /// Whether the shard has been recovered, and so has lost the call ids that deduplicate retries of earlier writes
    /// (S5).
    package private(set) var hasEarlierLog = false
    /// The recoveries that may have left records behind, oldest first.
    package private(set) var gaps: [Gap] = []
    /// The versions before the shard's first view. It is nil while that view's replication log lasts, unless a repair
    /// has restored them, and if release 0.5.0 has recovered the shard.
    private var origin: Gap?
    /// The other recoveries, oldest first. Beyond their positions only uncommitted entries can exist, unless a disk was
    /// rolled back. A copy that has such entries saves them, but still counts as evidence (R16).
    package private(set) var cuts: [Gap] = []
    /// A possible data loss. Every later view carries it until an operator acknowledges it.
    package var loss: Loss?
    package var unknownFields = UnknownFields()

    /// The number of gaps that a view remembers. A copy that missed more recoveries catches up without a backup.
    package static let maxGaps = 8
    /// The number of cuts that a view remembers, besides those that its former replicas have missed.
    private static let maxCuts = 3

    /// The number at which the clock stops counting, in the year 2094. It leaves room for later views if a clock is far
    /// ahead.
    package static let lastClockNumber: UInt64 = 1 << 35

    /// Returns the least number of a view that is made at this time: the sixteenths of a second since 2026. A write's
    /// version begins with its view's number, so a new view's versions exceed those of any earlier view, even one that
    /// the cluster has forgotten, or one of another cluster.
    package static func leastNumber(wallMilliseconds: UInt64) -> UInt64 {
        let start: UInt64 = 1_767_225_600_000
        let elapsed = max(wallMilliseconds, start) - start
        return max(2, min(elapsed / 1000 * 16 + elapsed % 1000 * 16 / 1000, lastClockNumber))
    }

    /// A shard's first view.
    package init(number: UInt64, members: [Replica], joining: [Replica] = []) {
        self.number = number
        self.members = members
        self.joining = joining
        logStart = number
    }

    /// Returns the view in which `member` alone begins a new replication log from its copy. The view's number is
    /// `member.joined`.
    /// - Parameters:
    ///   - position: the last version of the replica's copy.
    ///   - leavesGap: whether another copy may have later records.
    package func restarted(by member: Replica, at position: Version, leavesGap: Bool) -> ShardView {
        var next = self
        next.number = member.joined
        next.members = [member]
        next.joining = []
        next.origin = beginning
        next.logStart = member.joined
        next.base = position
        next.hasEarlierLog = true
        if leavesGap {
            next.gaps.append(Gap(view: next.number, position: position))
            // A later gap may cover an earlier one. Only a repair needs both, because their writes are no sequence.
            let covered = gaps.indices.first { old in
                next.gaps[(old + 1)...].contains { $0.position <= gaps[old].position }
            }
            if next.gaps.count > Self.maxGaps { next.gaps.remove(at: covered ?? 0) }
            next.lastCommitted = 0
        }
        return next
    }

    private var beginning: Gap? { origin ?? (hasEarlierLog ? nil : Gap(view: logStart, position: .none)) }

    /// The versions that the shard lacks although backups may have them, oldest first.
    package var lostRanges: [Gap] { (beginning.map { [$0] } ?? []) + gaps }

    /// Whether one of these `lostRanges` has no repair from after the last loss that reaches as far. An earlier repair
    /// may have been lost itself.
    package func lacks(_ repairs: [LostRange]) -> Bool {
        let ranges = lostRanges
        return ranges.contains { range in
            guard let repair = repairs.first(where: { $0.view == range.view }) else { return false }
            return range.repairedIn <= ranges[ranges.count - 1].view || range.repairedThrough < repair.repairedThrough
        }
    }

    /// Records in this new view that these `lostRanges` are repaired.
    package mutating func note(_ repairs: [LostRange]) {
        for repair in repairs {
            let mark = (number, repair.repairedThrough)
            if var beginning, beginning.view == repair.view {
                (beginning.repairedIn, beginning.repairedThrough) = mark
                origin = beginning
            }
            for index in gaps.indices where gaps[index].view == repair.view {
                (gaps[index].repairedIn, gaps[index].repairedThrough) = mark
            }
        }
    }

    /// Whether a copy whose newest record has this version may hold records that the shard has abandoned: those in a
    /// gap, or from before the shard's first view. Such a copy must be backed up before it rejoins (R16).
    package func hasAbandoned(_ newest: Version) -> Bool {
        if !hasEarlierLog { return !newest.isNone && newest.view < logStart }
        return gaps.contains { $0.contains(newest) }
    }

    /// Records that the recovery which makes this view has continued from `position`, and has left no gap.
    package mutating func noteCut(at position: Version) {
        // A cut that is newer than the winner's copy belongs to a replication log that is now given up itself.
        let all = cuts.filter { $0.view <= position.view } + [Gap(view: number, position: position)]
        let missed = former.compactMap { old in all.first { old.leftIn > 0 && $0.view >= old.leftIn } }
        cuts = all.dropLast(Self.maxCuts).filter(missed.contains) + all.suffix(Self.maxCuts)
    }

    /// Returns the cut that has left out entries of a copy, if there is one.
    /// - Parameters:
    ///   - last: the last entry that the copy had while it was consistent, or a later one that it knew to be committed.
    ///   - newest: the version of its newest record or entry.
    package func cut(behind last: Version, newest: Version) -> Gap? {
        cuts.first { $0.position < last && newest.view < $0.view }
    }

    package var replicas: [Replica] { joining.isEmpty ? members : members + joining }
    package var hasTooFewMembers: Bool { !members.isEmpty && members.count < minMembers }
    package var primary: Replica? { members.first }

    /// How many members must have flushed an entry before it is committed: all but one, but at least the minimum of
    /// members, and both of two. It is 0 unless the view is durable.
    package var flushQuorum: Int { isDurable ? Self.flushQuorum(members: members.count, minMembers: minMembers) : 0 }

    /// The `flushQuorum` of a durable view with so many members.
    package static func flushQuorum(members: Int, minMembers: Int) -> Int {
        max(members - 1, minMembers, min(members, 2))
    }

    package var holders: [Holder] {
        let current = members.map { member in
            let minPosition = member.joined == logStart ? base : Version(view: member.joined, count: 0)
            return Holder(replica: member, minPosition: minPosition, leftIn: .max)
        }
        return current
            + former.compactMap { old in
                old.minPosition.map { Holder(replica: old.replica, minPosition: $0, leftIn: old.leftIn) }
            }
    }

    /// Whether a recovery could replace this view without hearing from any of its members. Their leases then also
    /// depend on the registry (R7).
    package var readsNeedRegistry: Bool { hasTooFewMembers && durableCopies > 0 }

    /// Whether the commit of this view's no-op entry is worth a further view.
    package var awaitsCommit: Bool { durableCopies != flushQuorum || needsPause || former.contains(where: \.isHolder) }

    /// Records that this view's no-op entry is committed, so that its members' disks have all earlier entries (R18).
    package mutating func noteCommit() {
        durableCopies = flushQuorum
        needsPause = false
        dropped = []
        for index in former.indices { former[index].minPosition = nil }
    }

    package func holder(_ node: String) -> Holder? { holders.first { $0.replica.node == node } }
    package func member(_ node: String) -> Replica? { members.first { $0.node == node } }
    package func joiner(_ node: String) -> Replica? { joining.first { $0.node == node } }
    package func replica(_ node: String) -> Replica? { member(node) ?? joiner(node) }
}

// MARK: In the registry

extension ShardView: RegistryValue {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        number = try fields.take("view")
        members = try fields.take("members")
        joining = try fields.takeIfPresent("joining") ?? []
        former = try fields.takeIfPresent("former") ?? []
        minMembers = try fields.take("minMembers")
        lastWritable = try fields.take("lastWritable")
        isDurable = try fields.take("durable")
        durableCopies = try fields.take("copies")
        lastCommitted = try fields.takeIfPresent("lastCommitted") ?? 0
        needsPause = try fields.takeIfPresent("needsPause") ?? false
        // Releases up to 0.5.0 write this field. Taking it keeps it out of `unknownFields`.
        let _: Bool? = try fields.takeIfPresent("membersWait")
        resigned = try fields.takeIfPresent("resigned")
        dropped = try fields.takeIfPresent("dropped") ?? []
        logStart = try fields.take("streamStart")
        if let position: UInt64 = try fields.takeIfPresent("restartedAt") {
            base = Version(rawValue: position)
            hasEarlierLog = true
        }
        gaps = try fields.takeIfPresent("gaps") ?? []
        origin = try fields.takeIfPresent("origin")
        cuts = try fields.takeIfPresent("cuts") ?? []
        loss = try fields.takeIfPresent("loss")
        guard Set(replicas.map(\.node)).count == replicas.count else {
            throw RegistryValueError("it names a node twice")
        }
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("view", number)
        fields.put("members", members)
        fields.put("joining", joining.isEmpty ? nil : joining)
        fields.put("former", former.isEmpty ? nil : former)
        fields.put("minMembers", minMembers)
        fields.put("lastWritable", lastWritable)
        fields.put("durable", isDurable)
        fields.put("copies", durableCopies)
        fields.put("lastCommitted", lastCommitted > 0 ? lastCommitted : nil)
        fields.put("needsPause", needsPause ? true : nil)
        fields.put("resigned", resigned)
        fields.put("dropped", dropped.isEmpty ? nil : dropped)
        fields.put("streamStart", logStart)
        fields.put("restartedAt", hasEarlierLog ? base.rawValue : nil)
        fields.put("gaps", gaps.isEmpty ? nil : gaps)
        fields.put("origin", origin)
        fields.put("cuts", cuts.isEmpty ? nil : cuts)
        fields.put("loss", loss)
    }
}

extension ShardView.Replica: RegistryObject {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        node = try fields.take("node")
        incarnation = try fields.take("incarnation")
        process = try fields.take("process")
        joined = try fields.take("joined")
        disk = try fields.takeIfPresent("disk")
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("node", node)
        fields.put("incarnation", incarnation)
        fields.put("process", process)
        fields.put("joined", joined)
        fields.put("disk", disk)
    }
}

extension ShardView.Former: RegistryObject {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        replica = try fields.take("replica")
        leftIn = try fields.take("leftIn")
        wallMilliseconds = try fields.take("leftAtMs")
        if let position: UInt64 = try fields.takeIfPresent("holderFloor") { minPosition = Version(rawValue: position) }
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("replica", replica)
        fields.put("leftIn", leftIn)
        fields.put("leftAtMs", wallMilliseconds)
        fields.put("holderFloor", minPosition?.rawValue)
    }
}

extension ShardView.Gap: RegistryObject {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        view = try fields.take("view")
        position = Version(rawValue: try fields.take("position"))
        repairedIn = try fields.takeIfPresent("repairedIn") ?? 0
        repairedThrough = Version(rawValue: try fields.takeIfPresent("repairedThrough") ?? 0)
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("view", view)
        fields.put("position", position.rawValue)
        fields.put("repairedIn", repairedIn > 0 ? repairedIn : nil)
        fields.put("repairedThrough", repairedThrough.isNone ? nil : repairedThrough.rawValue)
    }
}

extension ShardView.Loss: RegistryObject {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        kind = try fields.take("kind")
        view = try fields.take("view")
        nodes = try fields.take("nodes")
        source = try fields.take("source")
        wallMilliseconds = try fields.take("atMs")
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("kind", kind)
        fields.put("view", view)
        fields.put("nodes", nodes)
        fields.put("source", source)
        fields.put("atMs", wallMilliseconds)
    }
}

extension ShardView.Loss.Kind: RegistryField {}
