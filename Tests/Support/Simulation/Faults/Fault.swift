/// The one list of faults. Each history draws its own subset and rates from it (swarm testing).
package enum Fault: String, Sendable, CaseIterable {
    // Processes and machines.
    case crash, stop, hang, killOfAll, powerCut
    /// A node stays away for longer than the planner waits.
    case death
    /// The nodes are stopped cleanly, or paused, one after the other.
    case stopsInTurn, pausesInTurn
    /// A node runs only for moments.
    case throttling
    /// All machines sleep.
    case suspension
    /// Healthy nodes stall for up to a third of their time, in pauses under a quarter of a lease.
    case shortStalls
    /// The requests of clients keep the nodes busy, within the same bounds.
    case costlyRequests
    case littleMemory
    /// At the end all machines lose their power, and one of them never returns.
    case lostHost

    // The network.
    case cutOff, sendsNothing, receivesNothing, cannotDial, cannotBeDialled, flapping, messageLoss
    /// A node's requests arrive, and so do those of the others, but their answers to it do not.
    case unanswered
    /// Two nodes do not reach each other, in one direction or in both.
    case brokenLink
    /// A client does not reach a node.
    case clientCut
    /// A node's connections lose packets, and each stands still until TCP has sent them again.
    case retransmissions
    /// A node sends no large packets: no AppendEntries requests with entries, and no heartbeats with padding.
    case wrongMTU
    case slowLinks, partition
    /// All links lose or delay messages throughout.
    case badNetwork
    /// Each page of a copy takes a good part of a lease, as if the shards were large.
    case slowCopies
    /// A write with an id arrives once more, long after its answer.
    case lateRetries
    /// Connections break for a moment, and lose the messages that their senders do not repeat: reports of flushes.
    case lostReports

    // Disks.
    case writeErrors, readErrors, fullDisk, slowFlushes, stalledFlushes, flippedBit, replacedDisk
    /// A disk takes few bytes per second, so that the log falls behind and may drop records.
    case narrowDisk
    /// A machine starts without its volume, and gets it back later.
    case missingVolume

    // Wall clocks.
    case clockJump, wrongClockAtBoot
    /// Clocks differ by seconds from the start.
    case clockSkew

    // The registry, operators and other callers.
    case registryOutage, restoredRegistry, mapChange
    /// A node is started a second time, on another machine.
    case secondProcess
    /// An operator gives up the copies of a node that is down, without being advised to.
    case hastyRecover
    /// An operator does what `status` advises, without waiting for a node to return.
    case advisedRecover
    /// A caller that is not a server sends what only servers may.
    case stranger
    /// A token for another prefix uses the call ids and the keys of the other callers.
    case hostileToken
    /// The registry comes back empty, or from an old backup, and an operator rebuilds it.
    case lostRegistry

    // Faults of a cluster that has run for long.
    /// A node returns after all sessions have been replaced, and their tombstones are gone.
    case returnAfterTurnover
    /// A node's open connections work, but new ones fail, as when DNS is down.
    case noNewConnections
    /// A node's open connections lose all packets, but new ones work, as when a firewall has lost its state.
    case deadConnections
    /// A disk is replaced by its older snapshot.
    case rolledBackDisk
    /// All clocks skip up to five days, and the clients keep their state.
    case daysPass

    // An operator's routine.
    /// An operator reads the plan and the settings, asks whether a node may stop, and stops it if so.
    case maintenance
    /// An operator takes a backup, and restores some keys from it.
    case backup
    /// Nodes of a planned cluster restart at other addresses, also while the registry is lost.
    case newAddress

    /// How likely these are does not depend on the density of the other faults.
    static let ofOldClusters: [Fault] = [
        .returnAfterTurnover, .noNewConnections, .deadConnections, .rolledBackDisk, .daysPass,
    ]

    /// Nor does it for these.
    static let ofRoutine: [Fault] = [.maintenance, .backup, .newAddress]

    /// How far the faults of one history go. It chooses their targets; `FaultLedger` decides which promises apply.
    package enum Reach: Sendable, Comparable {
        /// The faults hit one node at a time.
        case oneNode
        /// The faults hit all nodes, but only one disk loses data, and only one node's clock is wrong.
        case oneDisk
        case everything
    }

    /// The least reach within which the fault can happen.
    var reach: Reach {
        switch self {
        case .hastyRecover, .advisedRecover: .everything
        case .killOfAll, .suspension, .littleMemory, .partition, .badNetwork, .registryOutage, .restoredRegistry,
            .secondProcess, .lostRegistry, .returnAfterTurnover, .daysPass:
            .oneDisk
        default: .oneNode
        }
    }

    var needsDisks: Bool {
        switch self {
        case .powerCut, .lostHost, .writeErrors, .readErrors, .fullDisk, .slowFlushes, .stalledFlushes, .flippedBit,
            .replacedDisk, .narrowDisk, .missingVolume, .lostRegistry, .returnAfterTurnover,
            .rolledBackDisk, .newAddress:
            true
        default: false
        }
    }

    /// Whether the fault is a condition of the whole history, and so has no rate.
    var isStanding: Bool {
        switch self {
        case .shortStalls, .costlyRequests, .littleMemory, .badNetwork, .slowCopies, .lateRetries, .lostReports,
            .narrowDisk, .clockSkew, .hostileToken:
            true
        default: false
        }
    }

    var happensOnce: Bool { self == .returnAfterTurnover || self == .daysPass }

    /// How likely a history is to draw the fault, relative to the others.
    var weight: Double {
        switch self {
        case .crash, .powerCut, .slowCopies, .registryOutage: 3
        case .mapChange, .shortStalls, .slowFlushes, .flippedBit, .lateRetries, .lostReports, .backup: 2
        case .hang, .stalledFlushes, .replacedDisk, .badNetwork, .secondProcess: 1.5
        case .suspension, .sendsNothing, .receivesNothing, .cannotDial, .cannotBeDialled, .flapping, .messageLoss,
            .unanswered, .retransmissions, .wrongMTU, .throttling, .pausesInTurn, .missingVolume, .returnAfterTurnover,
            .deadConnections, .daysPass:
            0.4
        default: 1
        }
    }
}
