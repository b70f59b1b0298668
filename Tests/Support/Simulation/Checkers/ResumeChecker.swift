internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVNode
internal import KVShardMap
internal import KVWire

/// Stops a shard's copy at a random page, makes the records copied so far outdated, and lets the copy resume (R9).
/// Independent faults rarely do that, because a copy takes only milliseconds.
///
/// This checker requires the copy to finish. `ShardChecker` verifies the result when the replica becomes a member.
struct ResumeChecker {
    private enum Interruption {
        /// The replica is dropped, and misses some writes.
        case drop
        /// The members also purge the tombstones of those writes before the replica returns.
        case dropAndPurge
        /// The members purge their tombstones while the replica waits for a page.
        case purge
        /// A recovery discards entries that the replica knows to be replicated.
        case recovery
        /// A failover discards entries that only the replica has received.
        case lostTail
    }

    private static let keyCount = 20

    private let probe: Probe
    private let checkers: Checkers
    private let shard: Int
    private let keys: [[UInt8]]
    private let joiner: String
    private let others: [String]

    private var cluster: SimulatedCluster { probe.cluster }
    private var lease: UInt64 { cluster.times.lease }
    private var primary: String { cluster.views[shard]?.members.map(\.node).first(where: others.contains) ?? others[0] }

    /// Returns nil if the planner has a spare node to which it could move the shard instead.
    init?(probe: Probe, checkers: Checkers) {
        let cluster = probe.cluster
        guard let map = cluster.map else { return nil }
        let shard = probe.random.number(1...map.numShards)
        let owners = map.members(of: shard)
        guard owners.count >= 3, owners.count == probe.nodes.count else { return nil }
        // The cluster tolerates the loss of only one disk.
        let joiner = checkers.ledger.harmedDisks.min() ?? probe.anyNode()
        self.probe = probe
        self.checkers = checkers
        self.shard = shard
        self.joiner = joiner
        others = owners.filter { $0 != joiner }
        let candidates = (1...).lazy.map { Array("resumed\($0)".utf8) }
        keys = Array(candidates.filter { cluster.shard(of: $0) == shard }.prefix(Self.keyCount))
    }

    func check() {
        // `DrainChecker` may have stopped a node.
        for name in probe.nodes { cluster.startIfDown(name) }
        guard settle() else { return }
        checkers.verdict.count(.resumedCopies)
        cluster.maxCopyPageBytes = 1
        wait(for: keys.map { write($0, deletes: false) })
        var pageCount = beginCopy()
        for _ in 1...[1, 1, 2, 3].randomElement(using: &probe.random)! {
            copy(pages: probe.random.number(1...pageCount))
            interrupt()
            pageCount = Self.keyCount
        }
        cluster.maxCopyPageBytes = nil
        cluster.release()
        cluster.resume(joiner)
        _ = settle()
    }

    private func settle() -> Bool {
        let isSettled = cluster.run(atMost: 200 * lease) {
            cluster.runningMembers(of: shard).count == probe.nodes.count && cluster.map.map(cluster.isSettled) == true
        }
        if !isSettled { checkers.verdict.report(.endlessCopy, "shard \(shard) does not get all of its members back") }
        return isSettled
    }

    // MARK: The copy

    /// Leaves the joiner with nothing, or with an outdated copy in its memory or on its disk.
    /// - Returns: roughly how many pages it must copy.
    private func beginCopy() -> Int {
        if probe.random.chance(0.5) {
            cluster.crash(joiner)
            checkers.ledger.noteHarm(toDiskOf: joiner)
            cluster.replaceDisk(joiner)
            return max(1, status(on: primary).map { Int($0.keys + $0.tombstones) } ?? 0)
        }
        if probe.random.chance(0.3) { cluster.crash(joiner) }
        dropJoiner()
        wait(for: changeKeys())
        guard probe.random.chance(0.3) else { return Self.keyCount / 3 }
        purgeTombstones()
        return Self.keyCount
    }

    /// Lets the joiner request at most so many pages, and holds back its later requests. It usually gets no page of
    /// the deduplication table, which could complete the copy.
    private func copy(pages: Int) {
        var pagesLeft = pages
        var callPagesLeft = probe.random.chance(0.3) ? 1 : 0
        var isHeld: Bool { pagesLeft < 0 || callPagesLeft < 0 }
        cluster.release()
        cluster.network.holds = { packet in
            guard let selection = selection(of: packet) else { return false }
            if selection.part == .calls { callPagesLeft -= 1 } else { pagesLeft -= 1 }
            return isHeld
        }
        cluster.startIfDown(joiner)
        cluster.resume(joiner)
        _ = cluster.run(atMost: 40 * lease) { isHeld || cluster.runningMembers(of: shard).contains(joiner) }
        cluster.network.holds = isPageRequest
    }

    /// What the packet asks for, if it is the joiner's request for a page of the shard.
    private func selection(of packet: Network.Packet) -> ShardCopy? {
        guard packet.method == .getShardContents, !packet.isAnswer, packet.link.from == joiner,
            let request = packet.request as? GetShardContentsRequest, request.shard == shard
        else { return nil }
        return request.copy
    }

    private func isPageRequest(_ packet: Network.Packet) -> Bool { selection(of: packet) != nil }

    private func status(on name: String) -> ShardStatus? {
        cluster.status(of: name)?.shards.first { $0.shard == shard }
    }

    // MARK: Interruptions

    private func interrupt() {
        // After skipped time, a node refuses the first writes on an idle connection (S11).
        wait(for: [write(keys[0], deletes: false)])
        var choices: [Interruption] = [.drop, .purge, .dropAndPurge, .dropAndPurge, .dropAndPurge]
        // No operator is left to help a shard that cannot recover by itself.
        if checkers.shards.allSatisfy(\.mustRecover) { choices += [.lostTail, .recovery, .recovery, .recovery] }
        let interruption = choices.randomElement(using: &probe.random)!
        cluster.log("the copy of shard \(shard) to \(joiner) is interrupted: \(interruption)")
        switch interruption {
        case .drop, .dropAndPurge, .purge:
            if interruption != .purge { dropJoiner() }
            wait(for: changeKeys())
            if interruption != .drop { purgeTombstones() }
        case .recovery: recover()
        case .lostTail: loseTail()
        }
    }

    private func dropJoiner() {
        cluster.hang(joiner)
        _ = cluster.run(atMost: 10 * lease) { cluster.views[shard]?.replica(joiner) == nil }
    }

    /// A tombstone stays for a minute and two rounds of housekeeping, so all machines skip time repeatedly.
    private func purgeTombstones() {
        for round in 1...8 where others.contains(where: { status(on: $0)?.tombstones != 0 }) {
            cluster.sleep(round == 1 ? 61_000 : 6000)
            cluster.run(milliseconds: 200)
        }
    }

    private func recover() {
        for name in others { cluster.setFlushes(of: name, isHung: true) }
        _ = changeKeys()
        cluster.run(milliseconds: lease / 2)
        cluster.cutPower(others, duringFlush: false)
        for name in others { cluster.setFlushes(of: name, isHung: false) }
        restartOthers()
    }

    private func loseTail() {
        let primary = primary
        cluster.network.holds = {
            isPageRequest($0) || $0.method == .appendEntries && $0.link.from == primary && $0.link.to != joiner
        }
        _ = changeKeys()
        cluster.run(milliseconds: lease / 4)
        cluster.crash(primary)
        cluster.network.holds = isPageRequest
        dropJoiner()
        restartOthers()
    }

    private func restartOthers() {
        for name in others { cluster.startIfDown(name) }
        _ = cluster.run(atMost: 20 * lease) { others.allSatisfy(cluster.runningMembers(of: shard).contains) }
    }

    // MARK: Writes

    /// Changes only some keys, so that a later round is unlikely to hide a wrong record.
    private func changeKeys() -> [Probe.Answer<MutationResponse>] {
        keys.filter { _ in probe.random.chance(0.4) }.map { write($0, deletes: probe.random.chance(0.6)) }
    }

    /// Most writes have ids, which fill the deduplication table. The others also succeed right after a recovery.
    private func write(_ key: [UInt8], deletes: Bool) -> Probe.Answer<MutationResponse> {
        let id = probe.random.chance(0.6) ? cluster.newRequestID(on: "watcher") : ""
        if deletes { return probe.start(DeleteRequest(key: key, requestID: id), at: primary) }
        return probe.start(SetRequest(key: key, value: Array("\(cluster.now)".utf8), requestID: id), at: primary)
    }

    private func wait(for answers: [Probe.Answer<MutationResponse>]) {
        _ = cluster.run(atMost: 12_000) { answers.allSatisfy { $0.result != nil } }
    }
}
