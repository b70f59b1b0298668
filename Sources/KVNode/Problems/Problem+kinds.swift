import KVSharding

extension Problem {
    /// The kinds in the order in which `shardkv status` prints them: causes come before their consequences.
    /// docs/operations.md lists them.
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
        case linkUnstable = "link_unstable"
        case hiddenFromCaller = "hidden_from_caller"
        case nodeReplaced = "node_replaced"

        // Records and shards.
        case recordsLost = "records_lost"
        case registryFails = "registry_fails"
        case tooFewMembers = "too_few_members"
        case shardsWait = "shards_wait"
        case cannotServe = "cannot_serve"
        case replicasDiffer = "replicas_differ"

        // Resources and configuration.
        case diskFails = "disk_fails"
        case diskBehind = "disk_behind"
        case memoryFull = "memory_full"
        case oneCopyLeft = "one_copy_left"
        case mapRefused = "map_refused"
        case fileRefused = "file_refused"
        case certificateExpires = "certificate_expires"
        case clockDiffers = "clock_differs"

        /// A kind that only a newer server knows.
        case other
    }
}

// MARK: Records and shards

extension Problem {
    /// - Parameters:
    ///   - isFresh: it happened in the last minutes.
    ///   - isAvoidable: none of the nodes had a disk.
    static func recordsLost(_ loss: RecordLoss, shards: [Int], isFresh: Bool, isAvoidable: Bool) -> Problem {
        Problem(
            .recordsLost,
            isFresh ? .critical : .notice,
            about: .shards,
            nodes: loss.nodes,
            shards: shards,
            loss.text,
            remedy: "restore a backup if you need them"
                + (isAvoidable ? "; servers with --data-dir keep them on disks" : "")
        )
    }

    /// - Parameter reason: in the registry's own words.
    package static func registryFails(at node: String, _ reason: String) -> Problem {
        Problem(
            .registryFails,
            .critical,
            about: .nodes,
            nodes: [node],
            "the registry fails, so no shard can change its nodes: \(reason)",
            remedy: "check the registry, and the network to it"
        )
    }

    /// - Parameter missing: the nodes that the map wants, and that are no members.
    static func tooFewMembers(_ reason: String, shards: [Int], missing: [String]) -> Problem {
        Problem(
            .tooFewMembers,
            .critical,
            about: .shards,
            nodes: missing,
            shards: shards,
            reason,
            remedy: "bring \(missing.isEmpty ? "the missing nodes" : missing.listed) back, "
                + "or lower minMembers in the shard map"
        )
    }

    /// The others may be healthy, so this advises nothing against them.
    package static func shardsWait(_ shards: [Int], at node: String, for others: [String]) -> Problem {
        Problem(
            .shardsWait,
            .warning,
            about: .shards,
            nodes: [node] + others,
            shards: shards,
            "\(node) waits for \(others.listed)",
            remedy: "check the network between them"
        )
    }

    static func nodeReplaced(_ node: String) -> Problem {
        Problem(
            .nodeReplaced,
            .critical,
            nodes: [node],
            "another process runs as \(node)",
            remedy: "end one of the two"
        )
    }
}

// MARK: Disks

extension Problem {
    static func diskFull(at node: String) -> Problem {
        Problem(
            .diskFails,
            .critical,
            nodes: [node],
            "the disk of \(node) is full: durable writes are refused",
            remedy: "make room"
        )
    }

    static func diskFails(at node: String, _ reason: String) -> Problem {
        Problem(
            .diskFails,
            .critical,
            nodes: [node],
            "the disk of \(node) fails, and durable writes are refused: \(reason)",
            remedy: "repair or replace the disk"
        )
    }

    static func diskLacksRoom(at node: String, checkpointBytes: Int) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) has no room for a checkpoint of \(checkpointBytes >> 20 + 1) MiB",
            remedy: "make room, but remove none of its files"
        )
    }

    static func diskLacksRecords(at node: String, _ reason: String) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) lacks records (\(reason))",
            remedy: "the next checkpoint repairs that"
        )
    }

    static func diskStalls(at node: String, seconds: UInt64) -> Problem {
        Problem(
            .diskBehind,
            .warning,
            nodes: [node],
            "the disk of \(node) is \(seconds) s behind",
            remedy: "check the disk, and what else writes to it"
        )
    }
}

// MARK: Clocks

extension Problem {
    /// - Parameter nodes: one whose clock is wrong, or two of which one has a wrong clock.
    static func clockDiffers(_ nodes: [String], limitSeconds: Int64) -> Problem {
        let what =
            nodes.count == 1
            ? "the clock of \(nodes[0]) differs from the other nodes'" : "the clocks of \(nodes.listed) differ"
        return Problem(
            .clockDiffers,
            .warning,
            nodes: nodes,
            "\(what) by more than \(limitSeconds) s",
            remedy: "set \(nodes.count == 1 ? "it" : "them") (NTP)"
        )
    }
}
