import KVCore
import KVMembership
import KVMetadata
import KVNode
import KVShardMap
import KVStatus
import KVWire
import Logging

extension Logger {
    /// Warns during shutdown that no other node is known to hold these shards.
    func reportLastHolder(of shards: [Int], node: String, hasDisk: Bool) {
        guard !shards.isEmpty else { return }
        let start = "\(node) is the LAST HOLDER of \(shards.listedShards)"
        if hasDisk {
            warning("\(start): no node serves them until it starts again; keep its data directory")
        } else {
            error("\(start), and has no --data-dir: their records are LOST with this process")
        }
    }

    /// Logs a replication event, such as a failed node or a moved shard, for the operator.
    func report(_ event: ReplicationEvent) {
        switch event {
        case .peerLost(let node, let milliseconds, let hasEnded):
            let cause = hasEnded ? "has exited" : "has not answered for \(milliseconds) ms"
            warning("\(node) \(cause): its shards continue without it, if they have enough other copies")
        case .peerBack(let node): notice("\(node) answers again")
        case .failoverOverdue(let shards, let nodes): error("\(Problem.failoverOverdue(shards, from: nodes).text)")
        case .clockDiffers(let node, let milliseconds):
            let seconds = Double(milliseconds.magnitude) / 1000
            warning(
                """
                the clock of \(node) is \(seconds) s \(milliseconds > 0 ? "ahead of" : "behind") this node's clock: \
                synchronize the clocks with NTP
                """
            )
        case .serving(let shard, let view, let members):
            debug(
                "shard \(shard): serving",
                metadata: ["view": "\(view)", "members": "\(members.joined(separator: ", "))"]
            )
        case .left(let shard, let view): debug("shard \(shard): left", metadata: ["view": "\(view)"])
        case .wasDropped(let shards):
            warning("\(shards.listedShards): the other replicas continued without this node, which is now rejoining")
        case .recovered(let shards): notice("\(shards.listedShards): recovered, with every acknowledged write")
        case .lost(let shards, let loss): warning("\(shards.listedShards): \(loss.text)")
        case .quarantine(let shard, let records, let path):
            let outcome =
                path.map { "to restore them, run shardkv restore --if-older \($0.quotedForShell)" }
                ?? "without --data-dir they are lost"
            warning(
                "shard \(shard) continued without this node's \(records) records, which are quarantined: \(outcome)"
            )
        case .evicted(let shards):
            notice("\(shards.listedShards): the old records were discarded to free memory, so all records are copied")
        case .reloaded(let shards, nil): notice("\(shards.listedShards): loaded the copy from before the catch-up")
        case .reloaded(let shards, let failure?):
            error("\(shards.listedShards): cannot load the copy from before the catch-up: \(failure)")
        case .copyFailed(let shard, let source, let failure):
            notice("shard \(shard): copying from \(source) failed: \(failure.message)")
        case .registryFailed(let message): error("the registry is unavailable, so no shard can fail over: \(message)")
        case .registryBack: notice("the registry is available again")
        case .planned(let epoch, let summary): notice("the planner has written shard map \(epoch): \(summary)")
        case .diskFails(let reason):
            error("some records are not reaching the disk, so this disk does not count toward commits: \(reason)")
        case .memoryFull(let limitBytes):
            error(
                "the memory limit of \(limitBytes) bytes is reached, so writes that need more are refused: delete keys, raise --max-memory or add a node"
            )
        case .databaseFull(let database, let limitBytes):
            let problem = Problem.databaseFull(database, at: "", isFull: true, limitBytes: limitBytes)
            error("\(problem.summary): \(problem.remedy)")
        case .scriptFailed(let sha, let database, let limit):
            warning("script \(sha) of database \(database) has exceeded the limit \(limit): see shardkv status")
        case .diskDamaged(let fault): error("\(fault); rewriting the files from memory: check the disk")
        case .diskWell: notice("the disk has all records again")
        }
    }
}
