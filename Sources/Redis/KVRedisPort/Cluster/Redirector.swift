internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire

/// Decides which commands of one connection of the Cluster port get MOVED.
///
/// Any node can execute any command, so MOVED only keeps the client's slots up to date. While the masters disagree, the
/// node executes the command instead, and so never sends a client in circles. `standingTarget` is the exception.
final class Redirector {
    /// What a command is a part of.
    enum Scope {
        case single
        /// WATCH, or the first command in MULTI, by whose key the client has chosen the node.
        case startOfTransaction
        case restOfTransaction
        /// A transaction whose WATCH has succeeded, and which must therefore end on this connection.
        case watchedTransaction
    }

    private struct Redirection {
        let slot: Int
        let address: NodeAddress
        /// The queue's `receivedBytes` at the time of the decision.
        let until: Int
    }

    private let port: RedisPort
    private let queue: CommandQueue
    private var known = RedisMasters()
    private var isNoted = false
    /// The slots that have ever got MOVED on this connection.
    private var movedSlots: Set<UInt16> = []
    /// The nodes among which the slots were divided at the last MOVED on which the masters agreed.
    private var agreedNodes: [RedisMasters.Node] = []
    /// The redirections that queued commands must follow, by slot, even if the slots change again. They would otherwise
    /// overtake the command that the client sends again.
    private var pending: [Int: Redirection] = [:]
    private var pendingUntil = 0
    /// The last redirection of a command in a transaction.
    private var transactionRedirection: Redirection?

    init(_ port: RedisPort, queue: CommandQueue) {
        self.port = port
        self.queue = queue
    }

    var heldBytes: Int { 4 * movedSlots.count + 96 * pending.count }

    /// Call it before the queue's first command begins.
    func refresh() {
        known = port.host.masters
        if !pending.isEmpty, queue.removedBytes >= pendingUntil { pending = [:] }
    }

    /// Whether a queued command may join a batch. If not, it goes through `admit` when it is the first.
    func allows(_ info: CommandInfo, _ arguments: Arguments, in scope: Scope) -> Bool {
        guard let slot = firstSlot(of: info, arguments) else { return true }
        return !known.isCutOff && redirection(of: info, arguments, slot: slot, in: scope) == nil
    }

    /// Throws the reply to the queue's first command, if it should go to another node.
    func admit(_ info: CommandInfo, _ arguments: Arguments, in scope: Scope) throws(ErrorReply) {
        guard let slot = firstSlot(of: info, arguments) else { return }
        if known.isCutOff { throw .clusterDown }
        // A refused command must not be executed elsewhere either.
        if queue.isFirstRefused { return }
        guard let redirection = redirection(of: info, arguments, slot: slot, in: scope) else { return }
        movedSlots.insert(UInt16(redirection.slot))
        if known.isAgreed { agreedNodes = known.nodes }
        pendingUntil = max(pendingUntil, redirection.until)
        info.forEachKey(in: arguments) { pending[HashSlot.of(key: $0)] = redirection }
        if scope != .single { transactionRedirection = redirection }
        throw .moved(redirection.slot, to: redirection.address)
    }

    /// Call it when EXEC discards these commands. If MOVED is the cause, the client sends all of them again, so queued
    /// commands of their slots must follow.
    func noteDiscarded(_ commands: EncodedCommands) {
        guard let redirection = transactionRedirection.take(), queue.removedBytes < redirection.until else { return }
        commands.forEach { info, arguments in
            info.forEachKey(in: arguments) { pending[HashSlot.of(key: $0)] = redirection }
        }
    }

    /// Nil if the command has no key. As in Redis, any node takes a PUBLISH.
    private func firstSlot(of info: CommandInfo, _ arguments: Arguments) -> Int? {
        var indices = info.keyIndices(in: arguments).makeIterator()
        guard info.group != .messages, let index = indices.next() else { return nil }
        if !exchange(&isNoted, with: true) { port.host.noteClusterClient() }
        return HashSlot.of(key: arguments[index])
    }

    private func redirection(of info: CommandInfo, _ arguments: Arguments, slot: Int, in scope: Scope) -> Redirection? {
        for index in info.keyIndices(in: arguments) where !pending.isEmpty {
            if let earlier = pending[HashSlot.of(key: arguments[index])], queue.removedBytes < earlier.until {
                return earlier
            }
        }
        return target(of: info, arguments, slot: slot, in: scope).map {
            Redirection(slot: slot, address: $0, until: queue.receivedBytes)
        }
    }

    private func target(of info: CommandInfo, _ arguments: Arguments, slot: Int, in scope: Scope) -> NodeAddress? {
        guard known.isAnnounced, scope != .watchedTransaction else { return nil }
        guard known.isAgreed else { return scope == .restOfTransaction ? nil : standingTarget(of: slot) }
        let master = SlotMap(known).master(of: slot)
        if master.name == known.own?.name { return nil }
        guard known.hasSlots else { return master.clusterAddress }
        // Keys of several slots have no one master, and many clients cannot send a transaction again. So a master
        // executes these, unless they may overtake a command that it has redirected.
        let isSimple = scope == .single && Slots(of: info, arguments) != .several
        let mayOvertake = scope != .restOfTransaction && movedSlots.contains(UInt16(slot))
        return isSimple || mayOvertake ? master.clusterAddress : nil
    }

    /// A slot that has got MOVED keeps going to its home while the masters disagree about other nodes, so that the rest
    /// of a pipeline does not overtake. That makes no circle: without agreement, no node redirects its own home.
    private func standingTarget(of slot: Int) -> NodeAddress? {
        guard movedSlots.contains(UInt16(slot)), known.nodes.elementsEqual(agreedNodes, by: { $0.name == $1.name })
        else { return nil }
        let home = SlotMap(known).homeNode(of: slot)
        return home.isServing && home.name != known.own?.name ? home.clusterAddress : nil
    }
}
