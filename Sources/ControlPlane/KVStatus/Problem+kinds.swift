import KVCore
package import KVMembership
import KVMetadata
import KVShardMap

extension Problem {
    /// The kinds in the order in which `shardkv status` prints them: causes come before their consequences.
    /// docs/reference/problems.md lists them.
    package enum Kind: String, Sendable, CaseIterable {
        // Nodes and the network.
        case minority
        case shardsOutOfReach = "shards_out_of_reach"
        case shardsAwaitAbsent = "shards_await_absent"
        case callerRefused = "caller_refused"
        case certificateRefused = "certificate_refused"
        case wrongPeer = "wrong_peer"
        case nodeDown = "node_down"
        case linkDown = "link_down"
        case cannotConnect = "cannot_connect"
        case linkUnstable = "link_unstable"
        case nodeSlow = "node_slow"
        case hiddenFromCaller = "hidden_from_caller"
        case nodeReplaced = "node_replaced"

        // Records and shards.
        case recordsLost = "records_lost"
        case disksMissing = "disks_missing"
        case copyQuarantined = "copy_set_aside"
        case registryFails = "registry_fails"
        case failoverOverdue = "failover_overdue"
        case copyStalled = "copy_stalled"
        case tooFewMembers = "too_few_members"
        case shardsWait = "shards_wait"
        case cannotServe = "cannot_serve"
        case replicasDiffer = "replicas_differ"
        case writesWait = "writes_wait"

        // Resources and configuration.
        case diskFails = "disk_fails"
        case diskFills = "disk_fills"
        case diskBehind = "disk_behind"
        case diskDamaged = "disk_damaged"
        case databaseLarge = "database_large"
        case memoryFull = "memory_full"
        case databaseFull = "database_full"
        case overloaded
        case oneCopyLeft = "one_copy_left"
        case mapRefused = "map_refused"
        case fileRefused = "file_refused"
        case tokensDiffer = "tokens_differ"
        case certificateExpires = "certificate_expires"
        case clockDiffers = "clock_differs"
        case noAgreedTime = "no_agreed_time"
        case redisLimit = "redis_limit"
        case scriptFails = "script_fails"
        case shardingUnfinished = "sharding_unfinished"
        case strandedKeys = "stranded_keys"
        case backupsBehind = "backups_behind"
        case recoveryWindowShort = "recovery_window_short"

        // Risks from a further failure, and the placement of replicas.
        case etcdMemberDown = "etcd_member_down"
        case singlePointOfFailure = "single_point_of_failure"
        case shardsExposed = "shards_exposed"
        case plannerWaits = "planner_waits"

        /// A kind that only a newer server knows.
        case other
    }
}

// MARK: Records and shards

extension Problem {
    /// - Parameter isFresh: whether the loss happened in the last few minutes.
    /// - Parameter isAvoidable: whether none of the nodes had a disk.
    /// - Parameter isRepaired: whether a restore has brought back the lost writes that the backups have.
    /// - Parameter backupPath: the path of the last recorded backup or series, if there is one.
    package static func recordsLost(
        _ loss: RecordLoss,
        shards: [Int],
        isFresh: Bool,
        isAvoidable: Bool,
        isRepaired: Bool = false,
        backupPath: String?
    ) -> Problem {
        let restore = backupPath.map {
            "run shardkv restore \($0.quotedForShell) --if-older --list-newer on the host that has the backups"
        }
        let isMild = loss.kind == .recentWrites
        let repair =
            switch loss.kind {
            case _ where isRepaired: "the backed-up writes are restored; write later ones again if you need them"
            case .recentWrites: "write them again if you need them (a durable cluster keeps them)"
            case .savedWrites: "restore them by following the notice about the saved writes"
            case .olderCopy, .inconsistentCopy, .everything:
                (restore ?? "restore a backup if you need them")
                    + (isAvoidable ? " (servers with --data-dir keep them on disks)" : "")
            }
        return Problem(
            .recordsLost,
            isFresh ? isMild ? .warning : .critical : .notice,
            about: .shards,
            nodes: loss.nodes,
            shards: shards,
            loss.text,
            remedy: "\(repair), then run shardkv recover --acknowledge"
        )
    }

    package static func requestIDsRefused(_ shards: [Int], seconds: UInt64) -> Problem {
        Problem(
            .clockDiffers,
            .critical,
            about: .shards,
            shards: shards,
            "writes with a request_id are refused for \(seconds) s more, because a server's clock was ahead",
            remedy: "correct the servers' clocks"
        )
    }

    package static func disksMissing(of nodes: [String], shards: [Int]) -> Problem {
        Problem(
            .disksMissing,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "not served, because \(nodes.listed) started without the data directory that has the records",
            remedy:
                "mount the directory and restart the node; only if the directory is permanently lost: shardkv recover "
                + "--without-disks"
        )
    }

    package static func disksIncomplete(of nodes: [String], shards: [Int]) -> Problem {
        Problem(
            .disksMissing,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "not served, because the records on \(nodes.listed) are damaged or incomplete, and no other disk is known "
                + "to have all writes",
            remedy: "run shardkv recover --without-disks, which shows what would be lost and asks for confirmation"
        )
    }

    package static func copiesQuarantined(_ shards: [Int], at node: String, in path: String) -> Problem {
        Problem(
            .copyQuarantined,
            .notice,
            about: .shards,
            nodes: [node],
            shards: shards,
            "\(node) has quarantined records that the cluster may lack",
            remedy:
                "to restore the records (including deleted ones), run shardkv restore --if-older \(path.quotedForShell)/set-aside-* "
                + "on its machine; review the newer keys that it skips, and then remove those directories"
        )
    }

    package static func writesSaved(_ shards: [Int], at node: String, in path: String) -> Problem {
        Problem(
            .copyQuarantined,
            .notice,
            about: .shards,
            nodes: [node],
            shards: shards,
            "\(node) has saved the last writes on its disk, which were left out when the shards recovered without "
                + "this node",
            remedy:
                "if you need these writes, run shardkv restore --if-older \(path.quotedForShell)/set-aside-*-after-* on its machine; "
                + "review the newer keys that it skips, and then remove those directories"
        )
    }

    package static func shardingUnfinished(_ database: Int) -> Problem {
        Problem(
            .shardingUnfinished,
            .notice,
            "database \(database) is being sharded, and uses memory for both layouts",
            remedy:
                "if the sharding was interrupted, run shardkv redis shard \(database) again; before the cutover, you "
                + "can add --cancel instead"
        )
    }

    package static func strandedKeys(_ keys: StrandedKeyCount) -> Problem {
        let count = keys.count == 1 ? "1 stranded key" : "\(keys.count) stranded keys"
        let names = keys.examples + (keys.examples.count < keys.count ? ["…"] : [])
        let examples = keys.examples.isEmpty ? "" : ": \(names.joined(separator: ", "))"
        let command = "shardkv redis stranded \(keys.database)"
        let adoption = "; but if it was sharded before a loss, get them back with shardkv redis shard \(keys.database)"
        return Problem(
            .strandedKeys,
            .notice,
            "database \(keys.database) has \(count) that no client can see\(examples)",
            remedy: "read them with \(command), and remove them with \(command) --delete"
                + (keys.areInSlots ? adoption : "")
        )
    }

    /// - Parameter hasAny: whether an older state can be restored.
    package static func backupsBehind(hasAny: Bool) -> Problem {
        Problem(
            .backupsBehind,
            .warning,
            "the continuous backups " + (hasAny ? "are over five minutes behind" : "have no restore point"),
            remedy: "read the log of shardkv backup --follow (journalctl -u shardkv-backup); if you have stopped the "
                + "backups on purpose, run shardkv settings --backups-ended"
        )
    }

    package static var recoveryWindowShort: Problem {
        Problem(
            .recoveryWindowShort,
            .warning,
            "the recovery window of the backups is shorter than configured",
            remedy: "enlarge the backup volume, or lower --keep or --every"
        )
    }

    package static func cannotQuarantine(_ shards: [Int], at node: String, _ reason: String) -> Problem {
        Problem(
            .copyQuarantined,
            .warning,
            about: .shards,
            nodes: [node],
            shards: shards,
            "\(node) cannot rejoin, because it cannot quarantine records that the cluster may lack (\(reason))",
            remedy: "free up space on its disk"
        )
    }

    /// - Parameter reason: the registry's error message.
    package static func registryFails(at node: String, _ reason: String) -> Problem {
        Problem(
            .registryFails,
            .critical,
            about: .nodes,
            nodes: [node],
            "the registry is unavailable, so no shard can fail over or move: \(reason)",
            remedy:
                "repair the registry or the network to it, and do not stop any node until then; if the registry is "
                + "permanently lost, start an empty one, and run shardkv registry rebuild"
        )
    }

    /// One etcd member is down. This is only a notice, because a lost quorum is reported separately, as
    /// `registryFails`.
    package static func etcdMemberDown(_ name: String, address: String, _ reason: String) -> Problem {
        Problem(
            .etcdMemberDown,
            .notice,
            "etcd's member \(name) at \(address) is down (\(reason))",
            remedy: "check etcd on that host, and the network to it"
        )
    }

    package static func registryValueUnreadable(at node: String, key: String, _ reason: String) -> Problem {
        Problem(
            .registryFails,
            .critical,
            about: .nodes,
            nodes: [node],
            "the registry's value \(key) cannot be read: \(reason)",
            remedy: "if a newer release wrote it, upgrade; otherwise restore the last valid value"
        )
    }

    /// - Parameter missing: the nodes that the map assigns to the shards, but that do not hold them now.
    package static func tooFewMembers(_ reason: String, shards: [Int], missing: [String], isPlanned: Bool) -> Problem {
        Problem(
            .tooFewMembers,
            .critical,
            about: .shards,
            nodes: missing,
            shards: shards,
            reason,
            remedy: "bring \(missing.isEmpty ? "the missing nodes" : missing.listed) back, "
                + (isPlanned
                    ? "or accept writes on a single node: shardkv policy --min-members 1"
                    : "or lower minMembers in the shard map")
        )
    }

    /// Shards at `node` are waiting for other nodes. Those nodes may be healthy, so the remedy does not advise
    /// recovering without them.
    package static func shardsWait(_ shards: [Int], at node: String, for others: [String]) -> Problem {
        Problem(
            .shardsWait,
            .warning,
            about: .shards,
            nodes: [node] + others,
            shards: shards,
            "\(node) is waiting for \(others.listed)",
            remedy: "check the network between them"
        )
    }

    /// Shards wait for absent nodes, but will continue without them after `seconds`. No operator has to act.
    package static func shardsWaitBriefly(_ shards: [Int], for others: [String], seconds: UInt64) -> Problem {
        Problem(
            .shardsWait,
            .critical,
            about: .shards,
            shards: shards,
            "waiting \(seconds) s for \(others.listed); the nodes that are back have every acknowledged write",
            remedy: "start \(others.listed), or wait: the shards then resume automatically"
        )
    }

    package static func nodeReplaced(_ node: String) -> Problem {
        Problem(
            .nodeReplaced,
            .critical,
            nodes: [node],
            "another process is running as \(node)",
            remedy: "stop one of the two processes"
        )
    }
}

// MARK: Disks

extension Problem {
    package static func diskFull(at node: String) -> Problem {
        Problem(
            .diskFails,
            .critical,
            nodes: [node],
            "the disk of \(node) is full, so the node cannot accept durable writes",
            remedy: "free up disk space"
        )
    }

    package static func diskFills(at node: String, missingBytes: Int) -> Problem {
        Problem(
            .diskFills,
            .warning,
            nodes: [node],
            "the disk of \(node) is filling up: the node needs \(missingBytes >> 20 + 1) MiB more",
            remedy: "free up disk space or delete keys before writes are refused"
        )
    }

    package static func diskNearlyFull(at node: String) -> Problem {
        Problem(
            .diskFills,
            .critical,
            nodes: [node],
            "the disk of \(node) is nearly full, so shards that need it accept only deletes",
            remedy: "free up disk space or delete keys"
        )
    }

    package static func diskFails(at node: String, _ reason: String) -> Problem {
        Problem(
            .diskFails,
            .critical,
            nodes: [node],
            "the disk of \(node) is failing, so the node cannot accept durable writes: \(reason)",
            remedy: "repair or replace the disk"
        )
    }

    package static func diskLacksRoom(at node: String, checkpointBytes: Int) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) has no room for a checkpoint of \(checkpointBytes >> 20 + 1) MiB",
            remedy: "free up disk space, but do not remove any file from the data directory"
        )
    }

    package static func diskLacksRecords(at node: String, _ reason: String) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) is missing records (\(reason))",
            remedy: "wait for the next checkpoint, which rewrites them"
        )
    }

    package static func diskOnProbation(at node: String) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) works again after a failure",
            remedy: "wait: the node rejoins its shards after a minute of fast fsyncs"
        )
    }

    package static func diskDamaged(at node: String, _ fault: String, isRepaired: Bool) -> Problem {
        Problem(
            .diskDamaged,
            isRepaired ? .notice : .warning,
            nodes: [node],
            "\(node) has found damage on its disk (\(fault)), and \(isRepaired ? "has rewritten" : "will rewrite") its files",
            remedy: "check that disk, and replace it if this happens again"
        )
    }

    package static func diskRolledBack(at node: String) -> Problem {
        Problem(
            .diskDamaged,
            .notice,
            nodes: [node],
            "\(node) has started with a disk that is older than the registry expects, for example one restored from a "
                + "snapshot",
            remedy: "the node catches up if other nodes have its shards; otherwise start it with the newer disk"
        )
    }

    package static func diskStalls(at node: String, seconds: UInt64) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) is \(seconds) s behind",
            remedy: "check the disk, and look for other processes that write to it"
        )
    }
}

// MARK: Clocks

extension Problem {
    package static func clockDiffers(_ node: String, limitSeconds: Int64) -> Problem {
        Problem(
            .clockDiffers,
            .warning,
            nodes: [node],
            "the clock of \(node) differs from the other nodes' by more than \(limitSeconds) s",
            remedy: "synchronize the clock with NTP"
        )
    }

    /// - Parameter nodes: the nodes of which any may have a wrong clock.
    package static func noAgreedTime(_ nodes: [String]) -> Problem {
        let cause = nodes.count == 1 ? "the clock of \(nodes[0]) has jumped" : "the clocks of \(nodes.listed) differ"
        return Problem(
            .noAgreedTime,
            .warning,
            nodes: nodes,
            "\(cause), and no majority of the nodes agrees on the time: values may expire late, and request ids may "
                + "be refused",
            remedy: "synchronize the clocks with NTP, and start the nodes that are down"
        )
    }

    package static func deadlinesAwaitClocks(at node: String) -> Problem {
        Problem(
            .noAgreedTime,
            .notice,
            nodes: [node],
            "\(node) cannot tell how long it was stopped, because no majority of the clocks confirms it, so its "
                + "values expire late by that duration",
            remedy: "synchronize the clocks with NTP, and start the nodes that are down"
        )
    }
}

// MARK: Nodes and the network

extension Problem {
    /// - Parameters:
    ///   - shardCount: how many shards the map gives to the node.
    ///   - hasEnded: whether its process is known to have exited. Otherwise the fault may be in the network.
    ///   - isPlanned: whether the planner places the shards, instead of a map file.
    package static func nodeDown(_ node: String, shardCount: Int, hasEnded: Bool, isPlanned: Bool) -> Problem {
        let lack = "\(shardCount) shard\(shardCount == 1 ? " lacks" : "s lack") a replica"
        let first = hasEnded ? "start it, or" : "check the node's host and network; if the node is permanently lost,"
        let then =
            shardCount > 0
            ? "replace it: shardkv node replace \(node.quotedForShell) NEW --address HOST:PORT"
            : "remove it: shardkv node remove \(node.quotedForShell)"
        return Problem(
            .nodeDown,
            .warning,
            nodes: [node],
            "\(node) does not answer, and \(shardCount > 0 ? lack : "has no shard")",
            remedy: "\(first) \(isPlanned ? "see whether the planner can replace it: shardkv plan" : then)"
        )
    }

    /// The node was not asked for its status, but its peers have evidence that its process has exited.
    package static func nodeEnded(_ node: String) -> Problem {
        Problem(
            .nodeDown,
            .warning,
            nodes: [node],
            "\(node) has exited, or its port refuses connections",
            remedy: "start it, or see shardkv status"
        )
    }

    /// Most nodes are silent. They may be healthy, and serve all shards on the other side of a partition.
    package static func minority(_ answering: [String], silent: [String]) -> Problem {
        Problem(
            .minority,
            .critical,
            nodes: answering + silent,
            "only \(answering.listed) \(answering.verb("answers", "answer")), and \(answering.verb("does", "do")) not "
                + "reach \(silent.listed) either; those nodes are down, or the network is partitioned",
            remedy: "check the network, and run shardkv status on their machines before you act"
        )
    }

    package static func hiddenFromCaller(_ node: String, witness: String) -> Problem {
        Problem(
            .hiddenFromCaller,
            .warning,
            nodes: [node],
            "\(node) does not answer status requests, although \(witness) hears from it",
            remedy: "check the load of \(node), and the network from here to it"
        )
    }

    /// The node and the process that asked for its status do not accept each other's credentials.
    /// - Parameter message: the whole text, which names the node and the remedy.
    package static func callerRefused(by node: String, _ message: String) -> Problem {
        Problem(.callerRefused, .warning, nodes: [node], message, remedy: "")
    }

    /// The links between one node and some others are down.
    /// - Parameters:
    ///   - unreached: the nodes that `node` cannot reach.
    ///   - unreaching: the nodes that cannot reach `node`.
    ///   - isToBlame: whether the fault is probably at `node`, because it has several links and all are down.
    package static func linksDown(
        of node: String,
        others: [String],
        unreached: [String],
        unreaching: [String],
        isToBlame: Bool
    ) -> Problem {
        let summary =
            if unreaching.isEmpty {
                "\(node) cannot reach \(others.listed)"
            } else if unreached.isEmpty {
                others.count == 1
                    ? "\(others[0]) cannot reach \(node)" : "\(node) is running, but \(others.listed) cannot reach it"
            } else {
                others.count == 1
                    ? "\(node) and \(others[0]) cannot reach each other" : "\(node) is cut off from \(others.listed)"
            }
        return Problem(
            .linkDown,
            .warning,
            nodes: [node] + (isToBlame ? [] : others),
            summary,
            remedy: isToBlame ? "check the network and the firewall of \(node)" : "check the network between them"
        )
    }

    /// - Parameter isToBlame: whether the fault is probably at `node`, because most of its links are unstable.
    package static func linksUnstable(of node: String, others: [String], isToBlame: Bool) -> Problem {
        Problem(
            .linkUnstable,
            .warning,
            nodes: [node] + (isToBlame ? [] : others),
            "messages between \(node) and \(others.count == 1 ? others[0] : "the nodes \(others.listed)") "
                + "are late or lost",
            remedy: isToBlame
                ? "check the network and the load of \(node)" : "check the network between them, and their load"
        )
    }

    package static func nodeSlow(_ node: String) -> Problem {
        Problem(
            .nodeSlow,
            .warning,
            nodes: [node],
            "\(node) answers much more slowly than the other nodes, and all writes of its shards wait for it",
            remedy: "check the node's CPU limit, load, disk and network, or replace the node"
        )
    }

    /// Replaces the problems of a node's links if the node itself has recently stalled or been saturated.
    static func nodeBusy(_ node: String, peers: [String]) -> Problem {
        Problem(
            .nodeSlow,
            .warning,
            nodes: [node],
            "\(node) was paused or busy, so it answers \(peers.listed) late",
            remedy: busyNodeRemedy
        )
    }

    private static let busyNodeRemedy = "check its CPU limit, swapping on its host, and its load: shardkv top"

    /// Whether this problem was made by `nodeBusy`.
    var isAboutBusyNode: Bool { remedy == Self.busyNodeRemedy }

    /// Another program answers at a node's address, or TLS fails.
    /// The problem's nodes are the two ends, in that order.
    package static func cannotConnect(from node: String, to peer: String, _ reason: String) -> Problem {
        Problem(
            .cannotConnect,
            .warning,
            nodes: [node, peer],
            "\(node) cannot open new connections to \(peer), but its existing connections still work: \(reason)",
            remedy: "check DNS, firewalls, certificates and clocks before you restart any node"
        )
    }

    package static func wrongPeer(at node: String, _ peer: String, _ reason: String, lacksAuthority: Bool) -> Problem {
        Problem(
            .wrongPeer,
            .warning,
            about: .nodes,
            nodes: [node],
            "cannot connect to \(peer): \(reason)\(lacksAuthority ? "; this node has no --tls-ca" : "")",
            remedy: "check the address of \(peer), and the certificates and secrets of both"
        )
    }

    package static func cannotServe(_ node: String) -> Problem {
        Problem(
            .cannotServe,
            .critical,
            about: .nodes,
            nodes: [node],
            "cannot serve requests, because the in-sync replicas of most shards are unreachable",
            remedy: "until those replicas are back, send clients to a node that is ready, if there is one"
        )
    }
}

// MARK: Shards, as all nodes together see them

extension Problem {
    package static func shardsOutOfReach(_ shards: [Int], nodes: [String], haveEnded: Bool) -> Problem {
        Problem(
            .shardsOutOfReach,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "unreachable, because \(nodes.listed) \(nodes.verb("does", "do")) not answer",
            remedy: "start \(nodes.listed)\(haveEnded ? "" : ", or repair the network")"
        )
    }

    /// Shards are waiting for nodes that nobody reaches.
    /// - Parameter haveEnded: whether all silent nodes are known to have exited. If not, one of them may still serve
    ///   the shards behind a partition, and `shardkv recover` would lose its writes.
    package static func shardsAwaitAbsent(_ shards: [Int], nodes: [String], haveEnded: Bool) -> Problem {
        Problem(
            .shardsAwaitAbsent,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "waiting for \(nodes.listed), which may have writes that no other node has",
            remedy: haveEnded
                ? "start \(nodes.listed); only if the data of \(nodes[0]) is permanently lost, continue without it: "
                    + "shardkv recover --without \(nodes[0].quotedForShell)"
                : "an unresponsive node may still be running, so check its machine and the network; for a machine "
                    + "that is permanently lost, see docs/guides/troubleshooting.md#when-a-shard-waits"
        )
    }

    package static func oneCopyLeft(_ shards: [Int], on node: String) -> Problem {
        Problem(
            .oneCopyLeft,
            .warning,
            about: .shards,
            nodes: [node],
            shards: shards,
            "one copy left, on \(node)",
            remedy: "do not stop \(node) until shardkv status says ready"
        )
    }

    package static func replicasDiffer(_ shards: [Int]) -> Problem {
        Problem(
            .replicasDiffer,
            .critical,
            about: .shards,
            shards: shards,
            "the replicas differ",
            remedy:
                "compare the replicas with shardkv contents \(shards[0]) --node NODE, and restart the node that has "
                + "the wrong data; it then copies the shard again"
        )
    }

    static func writesWait(_ shards: [Int], forDisksOf nodes: [String]) -> Problem {
        Problem(
            .writesWait,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "writes wait for the \(nodes.verb("disk", "disks")) of \(nodes.listed)",
            remedy: "check \(nodes.verb("that disk", "those disks")), and keep the nodes running"
        )
    }

    /// - Parameter nodes: the members that lack the shards' newest writes.
    package static func writesWait(_ shards: [Int], for nodes: [String]) -> Problem {
        Problem(
            .writesWait,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "writes wait for \(nodes.listed)",
            remedy: "check the load of \(nodes.listed), and whether large packets are being dropped"
        )
    }
}

// MARK: Memory and files

extension Problem {
    /// It is only a notice at first, because a warning keeps the cluster from being ready.
    /// - Parameter percent: the database's share of the memory that the node's records may use.
    package static func databaseLarge(_ database: Int, at node: String, percent: Int) -> Problem {
        Problem(
            .databaseLarge,
            percent >= 80 ? .warning : .notice,
            about: .nodes,
            nodes: [node],
            "Redis database \(database) (db\(database)) uses over \(percent / 10 * 10)% of the memory for records, "
                + "and cannot outgrow one node",
            remedy: "raise --max-memory, or shard it while a second copy still fits: see "
                + "docs/guides/shard-a-redis-database.md"
        )
    }

    /// - Parameter cause: a shard that is much larger than the others, and its share of the node's records.
    package static func memoryFull(
        at node: String,
        percent: Int,
        isFull: Bool,
        cause: (shard: Int, percent: Int)?,
        isPlanned: Bool
    ) -> Problem {
        let state = "the memory of \(node) is \(percent)% full, \(isFull ? "so" : "and at 100%") it refuses Sets"
        return Problem(
            .memoryFull,
            isFull ? .critical : .warning,
            nodes: [node],
            shards: cause.map { [$0.shard] } ?? [],
            state + (cause.map { "; shard \($0.shard) has \($0.percent)% of its records" } ?? ""),
            remedy: cause != nil
                ? "a shard cannot be split, so spread its keys over more hash tags, or raise --max-memory"
                : "raise --max-memory, or "
                    + (isPlanned ? "start another node" : "add a node: shardkv node add NEW --address HOST:PORT")
        )
    }

    /// A primary's report that it refuses writes on behalf of a follower. It outlasts the follower's own report until
    /// the next heartbeat, as the refusals do.
    package static func followerFull(_ node: String) -> Problem {
        Problem(
            .memoryFull,
            .critical,
            nodes: [node],
            "the memory of \(node) was full at its last heartbeat, so its shards refuse new data",
            remedy: "if this persists, delete keys or raise its --max-memory"
        )
    }

    package static func failoverOverdue(_ shards: [Int], from nodes: [String]) -> Problem {
        Problem(
            .failoverOverdue,
            .critical,
            about: .shards,
            nodes: nodes,
            shards: shards,
            "the failover from \(nodes.listed) is taking longer than expected",
            remedy: "check that the other replicas reach the registry and each other, and have enough CPU"
        )
    }

    /// - Parameter largestPart: the name of the largest consumer of the node's working memory.
    package static func overloaded(at node: String, largestPart: String) -> Problem {
        Problem(
            .overloaded,
            .critical,
            nodes: [node],
            "\(node) keeps refusing requests because it is out of working memory, most of which is used by "
                + "\(largestPart)",
            remedy: (largestPart == "calls" ? "use fewer clients" : "look for a slow replica or disk")
                + ", send less at a time, or raise --max-memory"
        )
    }

    /// - Parameter isSevere: whether at least a tenth of the calls are refused. Retries hide a smaller share.
    package static func shedsLoad(at node: String, isSevere: Bool) -> Problem {
        Problem(
            .overloaded,
            isSevere ? .critical : .warning,
            nodes: [node],
            "\(node) is shedding load, because it receives more requests than it can answer in time",
            remedy: "add CPU or nodes, or find the busiest clients: shardkv top"
        )
    }

    package static func refusesConnections(at node: String, limit: Int) -> Problem {
        Problem(
            .overloaded,
            .critical,
            nodes: [node],
            "\(node) keeps refusing connections at its limit of \(limit)",
            remedy: "look for a client that leaks connections, or raise --max-connections"
        )
    }

    /// It is only a notice, because a client must not be able to make the cluster unready.
    package static func redisLimit(at node: String, limits: [String]) -> Problem {
        Problem(
            .redisLimit,
            .notice,
            about: .nodes,
            nodes: [node],
            "Redis commands have recently failed because of a limit that Redis does not have "
                + "(\(limits.joined(separator: ", ")))",
            remedy: "check the application's errors, and see docs/reference/redis.md"
        )
    }

    package static func scriptFails(at node: String, sha: String, database: Int, limit: String, remedy: String)
        -> Problem
    {
        Problem(
            .scriptFails,
            .notice,
            about: .nodes,
            nodes: [node],
            "script \(sha) of database \(database) has recently exceeded the limit \(limit)",
            remedy: remedy
        )
    }

    /// - Parameter isFull: whether the database refuses writes. Otherwise it is only close to its limit.
    package static func databaseFull(_ database: Int, at node: String, isFull: Bool, limitBytes: Int) -> Problem {
        let limit = SettingsChange.text(bytes: limitBytes)
        return Problem(
            .databaseFull,
            isFull ? .critical : .notice,
            about: .nodes,
            nodes: [node],
            isFull
                ? "database \(database) has reached its memory limit of \(limit), so it refuses new data"
                : "database \(database) has used over 90% of its memory limit of \(limit)",
            remedy: "delete keys, or run shardkv redis limit \(database) SIZE"
        )
    }

    package static func mapRefused(at node: String, _ reason: String) -> Problem {
        Problem(
            .mapRefused,
            .warning,
            about: .nodes,
            nodes: [node],
            "the newest shard map is refused: \(reason)",
            remedy: "correct the map; shardkv shardmap check FILE lists its errors"
        )
    }

    /// - Parameter files: the kind of file, such as `tokens`.
    package static func fileRefused(at node: String, files: String, _ reason: String) -> Problem {
        Problem(
            .fileRefused,
            .warning,
            about: .nodes,
            nodes: [node],
            "the changed \(files) are refused, so the old \(files) still work: \(reason)",
            remedy: "correct the files before the next start"
        )
    }

    package static func tokensDiffer(at nodes: [String], from others: [String]) -> Problem {
        Problem(
            .tokensDiffer,
            .warning,
            about: .nodes,
            nodes: nodes,
            "the tokens differ from those of \(others.listed), so a removed token may work, or a new token may fail",
            remedy: "run shardkv setup install FOLDER, or copy the file to all hosts; shardkv token list --file FILE "
                + "shows which nodes do not have it"
        )
    }

    package static func tokensMissing(at nodes: [String], unlike others: [String]) -> Problem {
        Problem(
            .tokensDiffer,
            .warning,
            about: .nodes,
            nodes: nodes,
            "clients can connect without a token, unlike at \(others.listed)",
            remedy: "restart with --tokens"
        )
    }
}

// MARK: Certificates

extension Problem {
    package static func certificateRefused(at node: String, _ reason: String) -> Problem {
        Problem(
            .certificateRefused,
            .critical,
            about: .nodes,
            nodes: [node],
            reason,
            remedy: "replace the certificate, or correct the host's clock if that is wrong"
        )
    }

    package static func certificateLacksHost(at node: String, _ host: String) -> Problem {
        Problem(
            .certificateRefused,
            .critical,
            about: .nodes,
            nodes: [node],
            "clients refuse the certificate: it is not for \(host)",
            remedy: "issue a certificate that includes this address"
        )
    }

    /// - Parameters:
    ///   - source: the file's path, or the server that showed the certificate.
    ///   - isSpare: whether the certificate is one of several CAs in its file, and this node's own certificate does not
    ///     need it.
    package static func certificateExpires(
        at node: String,
        subject: String,
        source: String,
        secondsLeft: Int,
        isSpare: Bool
    ) -> Problem {
        Problem(
            .certificateExpires,
            secondsLeft > 0 ? .warning : isSpare ? .notice : .critical,
            about: .nodes,
            nodes: [node],
            "the certificate \"\(subject)\" of \(source) \(expiry(secondsLeft: secondsLeft))",
            remedy: isSpare ? "renew it, or remove it if nothing needs it" : "renew it"
        )
    }

    /// It stays a warning after the expiry: the cluster serves all other clients, and nodes may still be restarted.
    package static func clientCertificateExpires(at node: String, subject: String, secondsLeft: Int) -> Problem {
        Problem(
            .certificateExpires,
            .warning,
            about: .nodes,
            nodes: [node],
            "a client uses the certificate \"\(subject)\", which \(expiry(secondsLeft: secondsLeft))",
            remedy: "renew it, and give the client its new files"
        )
    }

    private static func expiry(secondsLeft: Int) -> String {
        let days = secondsLeft / 86_400
        if secondsLeft <= 0 { return "has expired" }
        return days == 0 ? "expires within a day" : "expires in \(days) day\(days == 1 ? "" : "s")"
    }
}

extension [String] {
    /// Picks the singular or plural verb to follow this list of names.
    fileprivate func verb(_ singular: String, _ plural: String) -> String { count == 1 ? singular : plural }
}
