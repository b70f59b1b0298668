internal import KVCore
internal import KVDiskLog
internal import KVMetadata
internal import KVNode
import KVReplica
internal import KVShardMap
internal import KVStorage
internal import KVWire
internal import SimulatedDisk

/// The checkers that watch one history while it runs. The cluster tells them what happens.
final class Checkers {
    typealias AppendedCall = (shard: Int, call: LogTree.Call)

    let ledger: FaultLedger
    let clocks: ClockLedger
    let verdict: Verdict
    let progress: ProgressChecker
    let commits: CommitChecker
    let waits: WaitChecker
    let locks: LockOrderChecker
    let doubts: DoubtChecker
    let lateWrites: LateWriteChecker
    let shards: [ShardChecker]
    let memory: MemoryChecker?
    /// The greatest number of each shard's views so far.
    private var greatestViews: [Int: UInt64] = [:]
    /// The call of the last entry that any primary has appended.
    var lastAppended: AppendedCall?
    private unowned let cluster: SimulatedCluster
    private let hasDefaultMinimum: Bool
    private var lastMap: ShardMap?

    /// Make it before the cluster's first map.
    init(_ scenario: Scenario, _ cluster: SimulatedCluster) {
        let ledger = FaultLedger(cluster)
        let verdict = Verdict(cluster, ledger)
        let disks = DiskChecker(cluster, ledger, verdict)
        (self.cluster, self.ledger, self.verdict) = (cluster, ledger, verdict)
        clocks = ClockLedger(cluster)
        hasDefaultMinimum = scenario.minMembers == nil
        progress = ProgressChecker(scenario, cluster, ledger, verdict)
        commits = CommitChecker(cluster, ledger, verdict)
        waits = WaitChecker(cluster, ledger, verdict)
        locks = LockOrderChecker(cluster, ledger, verdict)
        doubts = DoubtChecker(cluster, ledger, verdict)
        lateWrites = LateWriteChecker(scenario, cluster, verdict)
        shards = (1...scenario.shardCount).map { ShardChecker(shard: $0, cluster, ledger, verdict, disks) }
        memory = MemoryChecker(scenario, cluster, verdict, shards)
        cluster.checkers = self
    }

    subscript(shard: Int) -> ShardChecker { shards[shard - 1] }

    /// The recoveries of all shards, by kind.
    var recoveries: [String: Int] { shards.reduce(into: [:]) { $0.merge($1.counts, uniquingKeysWith: +) } }

    /// Names the present time without faults and without changes of views. It is nil during a fault.
    var calmPeriod: Int? { ledger.isCalm ? ledger.counts.values.reduce(cluster.viewCount, +) : nil }

    func didAppend(_ entry: ObservedEntry, of shard: Int, by process: UInt64) {
        self[shard].didAppend(entry, by: process)
        // The replica is still locked.
        if entry.isNoOp { cluster.after(0) { [weak self] in self?[shard].checkLeases() } }
        memory?.didAppend(entry, to: self[shard])
        locks.didAppend(entry, of: shard, by: process)
        lateWrites.didAppend(entry, of: shard)
        lastAppended = (shard, LogTree.Call(client: entry.call.client, number: entry.call.number))
    }

    func note(_ map: ShardMap) {
        if let old = exchange(&lastMap, with: map) { progress.noteEnd(of: old) }
        ledger.note(map, hasDefaultMinimum: hasDefaultMinimum)
        for checker in shards { checker.note(map) }
    }

    func note(_ view: ShardView, of shard: Int, after old: ShardView?, by author: UInt64?) {
        // A node whose clock was ahead has made views, and the registry and its disk are both lost. Nothing is left
        // from which a rebuild could learn their numbers.
        if author == nil, view.number < greatestViews[shard] ?? 0,
            !ledger.wrongClocks.isDisjoint(with: ledger.harmedDisks)
        {
            verdict.close()
        }
        greatestViews[shard] = max(view.number, greatestViews[shard] ?? 0)
        self[shard].note(view, by: author)
        clocks.note(view)
        if let old { progress.note(view, of: shard, after: old) }
    }

    /// A process may have received a grant or an entry.
    func checkLeases() { for checker in shards { checker.checkLeases() } }

    /// A process has loaded these copies from a node's disk.
    func note(_ found: ReplayedShards, on node: String) {
        for (shard, position) in found.positions.sorted(by: { $0.key < $1.key }) {
            self[shard].checkCopy(found.observedValues(of: shard), at: position, on: "the disk of \(node)")
        }
    }

    /// A checkpoint has replaced a part of the log. Checks the copies that a power cut would now leave.
    func noteCheckpoint(on disk: SimulatedDisk, of node: String) {
        guard let replay = try? LogReplay(disk: disk.flushedCopy(), identity: nil),
            let found = try? ReplayedShards(
                replay,
                pool: MemoryPool(hashSeed: 1, shape: cluster.thresholds.storage),
                routing: cluster.identity.routing,
                bucketCount: SimulatedProcess.bucketCount
            )
        else { return }
        note(found, on: node)
    }

    /// A process has answered a request with success. That is a promise, even if the answer does not arrive.
    func note<Request: RequestMessage>(_ response: Request.Response, to request: Request, by process: SimulatedProcess)
    {
        let request: any RequestMessage = (request as? any EnvelopedRequest)?.original ?? request
        if let get = request as? GetRequest, let response = response as? GetResponse {
            if !response.wasFound { self[cluster.shard(of: get.key)].noteAbsence(of: get.key) }
            return self[cluster.shard(of: get.key)].noteAnswer(with: response.version, isRead: true)
        }
        if let copy = request as? ReplicateRequest, let receipt = response as? Receipt {
            return self[copy.shard].note(receipt, by: process.name)
        }
        guard let write = request as? any MutationRequest else { return }
        let checker = self[cluster.shard(of: write.key)]
        let call = LogTree.Call(client: write.callerID.client, number: write.callerID.number)
        if write is SetRequest, let response = response as? MutationResponse, !response.version.isNone {
            checker.noteAnswer(with: response.version, isRead: response.isConditionFailed)
        } else if let touch = write as? TouchRequest, touch.slackMilliseconds > 0,
            let response = response as? MutationResponse
        {
            // A retry may be answered as a read, although a dropped primary has made an entry for the call.
            checker.noteAnswer(with: response.version, isRead: !checker.isEntry(response.version, of: call))
        } else if let run = write as? RunRequest, run.attempt == .retry, !run.readOnly,
            run.database == RedisRefusalCallers.database, !checker.hasEntry(of: call)
        {
            verdict.report(.wrongAnswer, "a retry is answered without an entry, so an earlier attempt may still run")
        } else if !write.callerID.isNone, !write.key.starts(with: SimulatedToken.hostilePrefix.utf8) {
            checker.noteAnswer(to: call, by: process.number)
        }
    }

    /// A process has answered a Watch or a Scan. Each value and each delete counts as a read.
    func noteRecords(of response: some Message) {
        let changes = (response as? WatchResponse)?.changes.map { ($0.key, $0.version) }
        let items = (response as? ScanResponse)?.items.map { ($0.key, $0.version) }
        for (key, version) in changes ?? items ?? [] { self[cluster.shard(of: key)].noteRead(of: key, at: version) }
    }

    /// A process has refused the write of an honest client. Those are well-formed, and only one reuses an id.
    func note(_ error: RPCError, to request: some RequestMessage) {
        guard error.code == .invalidArgument else { return }
        if error.reason == .idReused, (request as? SetRequest)?.value == SimulatedCalls.valueWithUsedID { return }
        verdict.report(ledger.counts[.hostileToken] == nil ? .wrongAnswer : .stolenCallID, "a write fails: \(error)")
    }
}
