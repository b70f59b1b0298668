import Glibc
import KVCore
import KVMembership
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVWire

/// Collects the changes of a watch from all its shards, and answers its requests (rules W1 to W4 of
/// docs/internals/replication.md).
///
/// It reads a shard locally if this node has an in-sync replica with a read lease. For the other shards it asks their
/// primaries, with one request per node. Between two requests, the watcher is cached briefly with the changes that it
/// has read ahead. That is only an optimisation: another watcher can take over from the cursor alone.
///
/// A write makes it visit only the shard that was written. It *refreshes* all shards when a route changes, when a wait
/// ends, and otherwise only often enough to keep their positions ahead of the removed tombstones (W3).
final class Watcher: Waiter {
    private struct Part {
        enum State: Equatable {
            case idle
            /// A request to another node is in flight.
            case asked(request: Int, node: String)
            /// The shard's changes have been read into one of `batches`.
            case read
        }

        let shard: Int
        var state = State.idle
        /// Whether the shard may have unread changes, or another source, since it was last read or asked for.
        var isDue = true
        /// Whether an attempt to read the shard has completed, successfully or not.
        var isHeard = false
        /// When attempts to read the shard began to fail, or nil if they are not failing.
        var failingSince: MonotonicTime?
    }

    /// Changes that have been read but not delivered, and the positions to which their shards advance on delivery.
    private struct Batch {
        var changes: GatedChanges
        let positions: [(part: Int, position: WatchPosition)]
        let bytes: Int
        var hasMore = false
    }

    private struct Poll {
        let reply: DeferredReply
        /// The time at which the request is answered even if nothing has changed.
        let waitEnd: MonotonicTime
        /// Until when a new watcher waits for the first response from each shard, so that busy shards cannot starve the
        /// others.
        let graceEnd: MonotonicTime
        let latestEnd: MonotonicTime
        /// Whether the initial listing of existing values was unfinished when the request arrived.
        let wasCopying: Bool
    }

    private enum Source: Equatable { case here, node(String), nowhere, unassigned }

    private static let longestRest: UInt64 = 5000
    /// The Redis port polls again at once, unless it has merged the subscription with another one.
    private static let longestSubscriptionRest: UInt64 = 100

    /// The maximum number of local shards whose existing values are scanned at once, so that each request advances all
    /// scans.
    private static let maxCopies = 4

    private unowned let gate: CommitGate
    private let caller: Caller
    private let beganAt: MonotonicTime
    /// What the Redis port waits for, or nil in an ordinary watch (F1 to F3).
    private let feed: Feed?
    /// The Redis database that must stay unsharded, because the watch names its keys so (M7).
    private let unshardedDatabase: Int?
    private let namePrefix: [UInt8]
    private var watchTarget: WatchTarget
    private var parts: [Part]
    /// The position of each part that the next response may report, not counting undelivered batches.
    private var cursor: WatchCursor
    /// It has at least the parts that are not settled.
    private var agenda: WatchAgenda
    private var batches: [Batch] = []
    private var poll: Poll?
    /// The cursor that was sent in the last response.
    private var issued: [UInt8] = []
    /// How many of the target's writes have made their parts due.
    private var writeCount: UInt64 = 0
    /// From when on a round visits all shards.
    private var refreshAt = MonotonicTime.zero
    private var needsRound = false
    private var lastRequest = 0
    /// When to retry the shards whose requests failed.
    private var retryAt = MonotonicTime.zero
    private var expiresAt = MonotonicTime.max
    private var isLost = false

    init(
        _ cursor: WatchCursor,
        of watchTarget: WatchTarget,
        feed: Feed?,
        layout: NamedLayout?,
        namePrefix: [UInt8],
        for caller: Caller,
        in room: WaitingRoom,
        gate: CommitGate,
        now: MonotonicTime
    ) {
        self.cursor = cursor
        beganAt = now
        self.gate = gate
        self.caller = caller
        self.feed = feed
        unshardedDatabase = layout?.isSharded == false ? layout?.database : nil
        self.namePrefix = namePrefix
        self.watchTarget = watchTarget
        parts = cursor.shards.map { Part(shard: $0.number) }
        let random: UInt64 = room.random.next()
        if !cursor.header.isRelayed { self.cursor.header.stamp(with: random) }
        agenda = WatchAgenda(partCount: parts.count, first: Int(random % UInt64(parts.count)))
        super.init(in: room)
        takesTurns = feed?.kind == .pushes
        let keyBytes = watchTarget.key.count + namePrefix.count
        let partBytes = MemoryLayout<Part>.stride + MemoryLayout<WatchCursor.Shard>.stride + 24
        room.book(1024 + keyBytes + parts.count * partBytes, for: self)
    }

    private var node: Node { room.loop.node }
    /// The longest time that one request may wait: 20 s in a server, so that tombstones outlast two such waits.
    private var longestWait: UInt64 { node.context.slices.tombstoneMilliseconds / 3 }
    private var maxBytes: Int { node.context.slices.watchBytes }
    private var isRelayed: Bool { cursor.header.isRelayed }
    private var name: UInt64 { cursor.header.name(for: caller) }
    /// Whether the starting version is known for every shard.
    private var hasBegun: Bool { !agenda.parts.contains { position(of: $0).isFromNow } }

    private func position(of index: Int) -> WatchPosition { cursor.shards[index].position }

    /// The key of the watch's requests.
    private var key: [UInt8] { feed?.key ?? watchTarget.key }

    /// Whether the initial listing of existing values is unfinished. For messages, every scan of a table counts (F1).
    private var isCopying: Bool {
        agenda.parts.contains { index in
            if feed?.kind == .messages { return position(of: index).pass != nil }
            return feed == nil && position(of: index).isCopying && !room.route(of: parts[index].shard).isUnassigned
        }
    }

    // MARK: Requests

    /// Whether the request continues from the cursor of this watcher's last answer, with the same rights.
    func expects(_ request: WatchRequest, of caller: Caller) -> Bool {
        request.cursor.count == issued.count && memcmp(request.cursor, issued, issued.count) == 0
            && request.key == key && request.namePrefix == namePrefix && caller.encodedGrant == self.caller.encodedGrant
    }

    func begin(_ request: WatchRequest, _ frame: NodeRequest, of watchTarget: WatchTarget, now: MonotonicTime) {
        if exchange(&self.watchTarget, with: watchTarget) !== watchTarget { refreshAt = .zero }
        issued = request.cursor
        let asked = UInt64(clamping: request.waitMilliseconds)
        let wait = request.cursor.isEmpty || !hasBegun ? 0 : asked == 0 ? longestWait : min(asked, longestWait)
        let latestEnd = min(WaitingRoom.latestEnd(of: frame, now: now), now + longestWait)
        poll = Poll(
            reply: room.loop.responder.deferReply(to: frame),
            waitEnd: min(now + wait, latestEnd),
            graceEnd: min(beganAt + node.times.heartbeat, latestEnd),
            latestEnd: latestEnd,
            wasCopying: isCopying
        )
        agenda.endRound()
        needsRound = true
        room.park(self, for: frame)
    }

    override func notice() {
        refreshAt = .zero
        noticeWrite()
    }

    override func noticeWrite() {
        needsRound = true
        room.schedule(self)
    }

    override func concerns(_ shards: [Int]) -> Bool { shards.contains(where: watchTarget.shards.contains) }

    override func run(now: MonotonicTime, budget: inout Int) {
        guard let poll else { return now >= dueAt ? end() : () }
        if let interruption {
            // Send no changes, because the caller's token may have been revoked.
            if interruption == .callerLeft { poll.reply.send(RPCError(.cancelled, "the watch is cancelled")) }
            if interruption == .askAgain {
                if hasBegun {
                    poll.reply.send(changes: [], cursor: cursor.bytes, isExistingComplete: !poll.wasCopying)
                } else {
                    poll.reply.send(notReady(parts[0]))
                }
            }
            return end()
        }
        if let unshardedDatabase, node.settings.shardedDatabases.contains(unshardedDatabase) {
            poll.reply.send(Refusal.shardedDatabase.error(method: .watch, node: node))
            return end()
        }
        releaseCommitted()
        if agenda.isRoundOver, exchange(&needsRound, with: false) { beginRound(now: now) }
        let wasBegun = hasBegun
        var isFull = isFull
        // While existing values are reported, finish every round. Otherwise the shards that are done would fall behind
        // until tombstones that they need are removed.
        let here = poll.wasCopying ? node.name.hash64 : 0
        var copies = agenda.parts.count { position(of: $0).isCopying && position(of: $0).pass?.node == here }
        while !agenda.isRoundOver, !isLost, !isFull || poll.wasCopying && hasRoom {
            guard budget > 0 else { return room.schedule(self) }
            let index = agenda.takeNext()
            let count = batches.count
            let start = position(of: index)
            let isNewCopy = start.isCopying && start.pass == nil && source(of: index) == .here
            if wasBegun || start.isFromNow, !isNewCopy || !isFull && copies < Self.maxCopies {
                budget -= visit(index, now: now)
                let next = batches.count > count ? batches.last?.positions.first?.position : position(of: index)
                if isNewCopy, next?.pass != nil { copies += 1 }
            }
            if batches.count != count { isFull = self.isFull }
        }
        if isLost {
            poll.reply.sendBeginAgain()
            return end()
        }
        askOtherNodes(onlyUnbegun: !wasBegun, now: now)
        budget -= 50 * agenda.parts.count
        if answer(poll, now: now, budget: &budget) { return rest(now: now) }
        if needsRound, !isFull { room.schedule(self) }
        room.schedule(self, at: nextTime(poll, isFull: isFull, now: now))
    }

    /// Begins a round of the shards that have been written, and of those that earlier rounds have not settled.
    private func beginRound(now: MonotonicTime) {
        room.listen(self, to: watchTarget, now: now)
        let written = parts.count == 1 ? [] : room.watchIndex.writtenShards(of: watchTarget, after: &writeCount)
        if parts.count == 1 || now >= min(refreshAt, expiresAt) {
            refreshAt = now + longestWait / 10
            expiresAt = .max
            for index in parts.indices { makeDue(index) }
        } else {
            for shard in written { index(of: shard).map(makeDue) }
        }
        agenda.beginRound(dropping: isSettled)
    }

    private func makeDue(_ index: Int) {
        parts[index].isDue = true
        agenda.add(index)
    }

    /// Whether the part only waits for a write, or for another node's response.
    private func isSettled(_ index: Int) -> Bool {
        let part = parts[index]
        if case .read = part.state { return false }
        return !part.isDue && part.isHeard && part.failingSince == nil && position(of: index).isVersion
    }

    /// Finds a shard's part by binary search. A channel's watcher and a relayed one have only some of the shards.
    private func index(of shard: Int) -> Int? {
        var low = 0
        var high = parts.count - 1
        while low < high {
            let middle = (low + high) / 2
            if parts[middle].shard < shard { low = middle + 1 } else { high = middle }
        }
        return parts[low].shard == shard ? low : nil
    }

    /// Whether the watcher may buffer more changes.
    private var hasRoom: Bool {
        node.budget.admitsChanges && (!hasBegun || batches.reduce(0) { $0 + $1.bytes } < maxBytes)
    }

    /// Whether the watcher has enough changes for a response, or no room for more.
    private var isFull: Bool {
        let readyBytes = batches.reduce(0) { $0 + ($1.changes.isHeld ? 0 : $1.bytes) }
        return !hasRoom || hasBegun && readyBytes >= node.context.slices.changeBytes
    }

    private func nextTime(_ poll: Poll, isFull: Bool, now: MonotonicTime) -> MonotonicTime {
        var times = [poll.waitEnd, poll.latestEnd, expiresAt, retryAt, isFull ? now + 10 : .max]
        if agenda.parts.contains(where: { !parts[$0].isHeard }) { times.append(poll.graceEnd) }
        let failingSince = agenda.parts.compactMap { parts[$0].failingSince }.min()
        if let failingSince { times.append(failingSince + node.times.isolation) }
        return times.filter { $0 > now }.min() ?? now
    }

    /// Answers the waiting request if a response is due, and returns whether it did.
    private func answer(_ poll: Poll, now: MonotonicTime, budget: inout Int) -> Bool {
        let hasBegun = hasBegun
        let hasChanges = batches.contains { !$0.changes.isHeld }
        // Fail if a shard has long been unreachable: this node may be partitioned, so the caller should try another
        // (W4).
        let failing = agenda.parts.first { parts[$0].failingSince.map { now >= $0 + node.times.isolation } ?? false }
        let unbegun = now >= poll.latestEnd ? agenda.parts.first { position(of: $0).isFromNow } : nil
        if !(hasBegun && hasChanges), let index = failing ?? unbegun, !node.ablations.contains(.isolatedWatch) {
            for index in agenda.parts where parts[index].failingSince != nil { parts[index].failingSince = now }
            poll.reply.send(notReady(parts[index]))
            return true
        }
        let isHeard = now >= poll.graceEnd || !agenda.parts.contains { !parts[$0].isHeard && parts[$0].state != .idle }
        guard hasBegun, isHeard, hasChanges || now >= poll.waitEnd || poll.wasCopying && !isCopying else {
            return false
        }
        var changes: [GatedChanges] = []
        var bytes = 0
        let limit = min(maxBytes, node.settings.maxResponseBytes - 64 * parts.count)
        batches.removeAll { batch in
            guard !batch.changes.isHeld, bytes == 0 || bytes + batch.bytes <= limit else { return false }
            changes.append(batch.changes)
            bytes += batch.bytes
            advance(by: batch)
            return true
        }
        issued = cursor.bytes
        poll.reply.send(changes: changes, cursor: issued, isExistingComplete: !isCopying)
        budget -= 5000 + (bytes + issued.count) / 2
        return true
    }

    /// The cursor with which another node watches some of the parts.
    private func relayedCursor(of indices: [Int]) -> [UInt8] {
        var header = cursor.header
        header.isRelayed = true
        return WatchCursor(header, shards: indices.map { cursor.shards[$0] }).bytes
    }

    private func notReady(_ part: Part) -> RPCError {
        var error = node.directory.notReady(part.shard)
        error.view = nil
        return error
    }

    private func rest(now: MonotonicTime) {
        poll = nil
        guard !issued.isEmpty else { return end() }
        room.unpark(self)
        if let other = room.restingWatchers.updateValue(self, forKey: name) { room.remove(other) }
        let isSubscription = feed != nil && feed?.kind != .pushes && !isRelayed
        room.schedule(self, at: now + (isSubscription ? Self.longestSubscriptionRest : Self.longestRest))
    }

    private func end() {
        poll = nil
        if room.restingWatchers[name] === self { room.restingWatchers[name] = nil }
        room.remove(self)
    }

    // MARK: This node's shards

    private func source(of index: Int) -> Source {
        let route = room.route(of: parts[index].shard)
        if route.isUnassigned, !isRelayed { return .unassigned }
        if !isRelayed, let pass = position(of: index).pass, parts[index].failingSince == nil,
            let member = route.members.first(where: { $0.hash64 == pass.node }), member != node.name
        {
            return .node(member)
        }
        let needsPrimary = feed?.kind.hasKeyEvents == true && !node.ablations.contains(.primaryRemovals)
        if route.leased != nil, route.isPrimary || !needsPrimary { return .here }
        guard !isRelayed, route.view > 0, let primary = route.members.first, primary != node.name else {
            return .nowhere
        }
        return .node(primary)
    }

    /// Reads one shard's changes if this node can serve it. Returns the work done, in estimated nanoseconds.
    private func visit(_ index: Int, now: MonotonicTime) -> Int {
        let source = source(of: index)
        if case .asked(let request, let node) = parts[index].state {
            parts[index].isDue = false
            // If the shard's source has changed, the old one may hang. Abandon that whole request, because its
            // response would not say which shard each change belongs to.
            if source != .node(node) {
                for other in parts(askedBy: request) { reset(other) }
                abandonRelayedWatcher()
                needsRound = true
            }
        }
        guard parts[index].state == .idle else { return 50 }
        if source == .nowhere { fail(index, now: now) }
        if source == .unassigned { skipUnassigned(index) }
        guard source == .here else { return 50 }
        let shard = parts[index].shard
        switch ChangeReader(room.loop).changes(for: watchTarget, in: shard, from: position(of: index), now: now) {
        case .lost: isLost = true
        case .unavailable:
            room.noteLostLease(of: shard)
            needsRound = true
        case .read where isOfFormerLayout(shard): isLost = true
        case .read where isBeingSharded(shard): expiresAt = now + node.times.heartbeat / 2
        case .read(let found):
            take(found, for: index, now: now)
            return found.cost
        }
        return 300
    }

    /// Passes over a shard without a node. Any keys that it had are gone, and all that it gets later are new.
    private func skipUnassigned(_ index: Int) {
        let position = position(of: index)
        if !position.since.isNone || position.pass != nil { isLost = true }
        parts[index] = Part(shard: parts[index].shard, isHeard: true)
        cursor.shards[index].position = WatchPosition()
    }

    /// Whether the feed's database has become sharded. Its old records then say nothing about its keys (M6).
    private func isOfFormerLayout(_ shard: Int) -> Bool {
        guard let key = feed?.layoutKey else { return false }
        return room.loop.withReplica(shard) {
            $0.records?.value(of: key)?.elementsEqual(DatabaseLayout.sharded.rawValue.utf8) == true
        }
    }

    /// Whether the cutover of `unshardedDatabase` has begun. The changes may then be the deletions of its old records,
    /// so the watch waits until the node knows the outcome.
    private func isBeingSharded(_ shard: Int) -> Bool {
        guard let unshardedDatabase else { return false }
        return room.loop.withReplica(shard) { $0.layout(of: unshardedDatabase) != nil }
    }

    private func take(_ found: ShardChanges, for index: Int, now: MonotonicTime) {
        let shard = parts[index].shard
        let changes = gate.admit(wanted(found.changes), after: found.dependency, for: number)
        parts[index].isDue = found.hasMore
        add(Batch(changes: changes, positions: [(index, found.next)], bytes: found.bytes, hasMore: found.hasMore))
        guard found.expiresAt <= now else {
            expiresAt = found.expiresAt
            return
        }
        // Read the key at the primary, which makes it write the tombstone for the expired value. If its clock is
        // slower, the value has not expired there yet, so look again soon.
        expiresAt = now + node.times.heartbeat / 2
        guard let primary = room.route(of: shard).members.first else { return }
        let get = GetRequest(key: watchTarget.key, metadataOnly: true, view: View.Number.unknown)
        node.environment.forward(get, for: caller, to: primary, timeoutMilliseconds: UInt32(node.times.silence)) { _ in
        }
    }

    /// Of a feed's changes, those that the caller needs and may read. BLPOP needs no value, as it pops the item itself.
    private func wanted(_ changes: [WatchResponse.Change]) -> [WatchResponse.Change] {
        guard let feed else { return named(changes) }
        if feed.kind == .pushes {
            return changes.filter { !$0.deleted }.map { .init(key: $0.key, version: $0.version) }
        }
        if caller.isUnlimited { return changes }
        return changes.filter { change in
            feed.database(of: change.key).map { caller.mayRead(feed.subject(of: change.key), in: $0) } ?? false
        }
    }

    /// The changes that have the watch's name prefix, and that the caller may read. A watch of a sharded database
    /// covers all its records.
    private func named(_ changes: [WatchResponse.Change]) -> [WatchResponse.Change] {
        if caller.isUnlimited, namePrefix.isEmpty { return changes }
        return changes.filter { change in
            change.key.withUnsafeBytes {
                RecordSpace.record($0, hasNamePrefix: namePrefix) && caller.mayRead(record: $0)
            }
        }
    }

    private func add(_ batch: Batch) {
        room.book(batch.bytes, for: self)
        for (index, _) in batch.positions {
            parts[index].state = .read
            parts[index].failingSince = nil
            if !batch.changes.isHeld { parts[index].isHeard = true }
        }
        if !batch.changes.isHeld, batch.changes.isEmpty { advance(by: batch) } else { batches.append(batch) }
    }

    private func advance(by batch: Batch) {
        room.book(-batch.bytes, for: self)
        for (index, position) in batch.positions {
            cursor.shards[index].position = position
            parts[index].state = .idle
        }
        if batch.hasMore { needsRound = true }
    }

    /// Releases the held batches that are now committed (S4). It discards those of a replica that was dropped or lost
    /// its lease, because that replica may never learn of the commit.
    private func releaseCommitted() {
        guard batches.contains(where: { $0.changes.isHeld }) else { return }
        for var batch in exchange(&batches, with: []) {
            guard batch.changes.isHeld else {
                batches.append(batch)
                continue
            }
            let index = batch.positions[0].part
            let shard = parts[index].shard
            let hasReplica = gate.recheck(&batch.changes)
            room.book(-batch.bytes, for: self)
            if !batch.changes.isHeld {
                // The shard was skipped while its batch was held, so it may have more changes.
                batch.hasMore = true
                add(batch)
            } else if hasReplica, room.route(of: shard).leased != nil {
                add(batch)
            } else {
                reset(index)
                needsRound = true
            }
        }
    }

    /// Gives up the part's request or batch, so that it is read again.
    private func reset(_ index: Int) {
        parts[index].state = .idle
        makeDue(index)
    }

    private func fail(_ index: Int, now: MonotonicTime) {
        parts[index].state = .idle
        parts[index].isHeard = true
        if parts[index].failingSince == nil { parts[index].failingSince = now }
    }

    // MARK: Other nodes' shards

    private func parts(askedBy request: Int) -> [Int] {
        parts.indices.filter { if case .asked(request, _) = parts[$0].state { true } else { false } }
    }

    /// Called when another node's response is lost or dropped. That node's watcher must not serve later requests.
    private func abandonRelayedWatcher() { cursor.header.stamp(with: room.random.next()) }

    private func askOtherNodes(onlyUnbegun: Bool, now: MonotonicTime) {
        guard !isRelayed, node.budget.admitsChanges else { return }
        var groups: [String: [Int]] = [:]
        for index in agenda.parts where parts[index].state == .idle {
            guard position(of: index).isFromNow || !onlyUnbegun, parts[index].failingSince == nil || now >= retryAt
            else { continue }
            if case .node(let name) = source(of: index) { groups[name, default: []].append(index) }
        }
        for (name, group) in groups.sorted(by: { $0.key < $1.key }) {
            let indices = group.sorted()
            lastRequest += 1
            for index in indices {
                parts[index].state = .asked(request: lastRequest, node: name)
                parts[index].isDue = false
            }
            // The first request, and a retry after a failure, return at once, to check that the node responds. Other
            // requests wait for only one heartbeat interval until this watcher is that old. Otherwise a caller that
            // keeps switching nodes would leave many abandoned requests waiting. No wait is long, because nothing but
            // its timeout reveals a lost answer.
            let isProbe = indices.contains { !parts[$0].isHeard || parts[$0].failingSince != nil }
            let longest = min(node.times.relayedWait, longestWait)
            let wait = isProbe ? 1 : now < beganAt + node.times.heartbeat ? node.times.heartbeat : longest
            let request = WatchRequest(
                key: key,
                isPrefix: watchTarget.isPrefix,
                cursor: relayedCursor(of: indices),
                waitMilliseconds: Int(wait),
                namePrefix: namePrefix
            )
            node.environment.forward(
                request,
                for: caller,
                to: name,
                timeoutMilliseconds: UInt32(wait + node.times.bulk)
            ) {
                [mailbox = room.mailbox, number, lastRequest] in
                mailbox.post(.relayed(waiter: number, request: lastRequest, $0))
            }
        }
    }

    /// Processes another node's response to a relayed request.
    func take(_ result: Result<WatchResponse, RPCError>, of request: Int, now: MonotonicTime) {
        let indices = parts(askedBy: request)
        if indices.isEmpty { return }
        for index in indices { reset(index) }
        if poll != nil { noticeWrite() }
        if let unshardedDatabase, case .failure(let error) = result, error.reason == .shardedDatabase {
            node.settings.shardedDatabases.insert(unshardedDatabase)
        }
        var response = try? result.get()
        if feed == nil, let changes = response?.changes { response?.changes = named(changes) }
        if response?.beginAgain == true {
            isLost = true
            return
        }
        guard let response,
            let next = WatchCursor(response.cursor, check: cursor.header.check, shards: watchTarget.shards),
            next.shards.map(\.number) == indices.map({ parts[$0].shard })
        else {
            for index in indices { fail(index, now: now) }
            retryAt = now + node.times.heartbeat / 2
            return abandonRelayedWatcher()
        }
        guard response.changes.isEmpty || node.budget.admitsChanges else { return abandonRelayedWatcher() }
        let positions = zip(indices, next.shards).map { (part: $0, position: $1.position) }
        let bytes = response.changes.reduce(0) { $0 + $1.bytes }
        add(Batch(changes: GatedChanges(relayed: response), positions: positions, bytes: bytes))
    }
}
