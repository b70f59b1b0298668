import KVCore
import KVWire
import Synchronization

/// A record on its way from the primary to all other replicas of its shard (R3).
///
/// All acknowledgements are of one view: when that changes, the record begins anew (R2).
final class Broadcast: Sendable {
    enum Outcome: Sendable {
        /// All replicas have the record, or something newer: on their disks, if that was wanted.
        case committed
        /// The same in their memories only, because a disk fails.
        case committedInMemory
        /// This node is the primary no more. The next one may commit the record, or has something newer.
        case moved
    }

    private struct State {
        var others: [String] = []
        /// Counts the beginnings. In each round, each of the others acknowledges at most once.
        var round = 0
        var missingCount = 0
        var isOver = false
        var isDiskMissing = false
        var joined: [@Sendable (Outcome) -> Void] = []
    }

    /// The record's way to the replicas of one view.
    struct Round: Sendable {
        let broadcast: Broadcast
        let view: UInt64
        fileprivate let number: Int

        var bytes: Int { StoreRequest.partBytes + (broadcast.record?.bytes ?? 0) }

        /// The broadcast has neither ended nor begun anew.
        var isOpen: Bool { broadcast.state.withLock { !$0.isOver && $0.round == number } }

        /// One more replica has the record. True = it was the last one.
        func acknowledge() -> Bool {
            broadcast.state.withLock { state in
                guard !state.isOver, state.round == number else { return false }
                state.missingCount -= 1
                return state.missingCount == 0
            }
        }
    }

    let shard: Int
    /// Nil = only asks whether the view is in force.
    let record: Record?
    /// The replicas answer when it is on their disks.
    let isDurable: Bool
    private let completion: @Sendable (Outcome) -> Void
    private let state = Mutex(State())

    init(shard: Int, record: Record?, isDurable: Bool = false, _ completion: @escaping @Sendable (Outcome) -> Void) {
        self.shard = shard
        self.record = record
        self.isDurable = isDurable
        self.completion = completion
    }

    /// Others wait for the same; false = it is over.
    func join(_ completion: @escaping @Sendable (Outcome) -> Void) -> Bool {
        state.withLock { state in
            if !state.isOver { state.joined.append(completion) }
            return !state.isOver
        }
    }

    /// The other replicas of its last round.
    var others: [String] { state.withLock { $0.others } }

    /// The replicas are asked for their disks.
    var needsDisks: Bool { isDurable && !state.withLock { $0.isDiskMissing } }

    /// A replica's disk fails: its memory has to do.
    func goOnInMemory() { state.withLock { $0.isDiskMissing = true } }

    /// Begins in a view; earlier acknowledgements count for nothing.
    func begin(view: UInt64, others: [String]) -> Round {
        state.withLock { state in
            state.round += 1
            state.others = others
            state.missingCount = others.count
            return Round(broadcast: self, view: view, number: state.round)
        }
    }

    func end(isCommitted: Bool) {
        let joined = state.withLock { state in
            defer { state.isOver = true }
            return state.isOver ? nil : state.joined
        }
        guard let joined else { return }
        let outcome: Outcome = !isCommitted ? .moved : isDurable && !needsDisks ? .committedInMemory : .committed
        completion(outcome)
        for completion in joined { completion(outcome) }
    }
}

/// The records that a node is bringing to other replicas, and those that it has brought and they do not know of yet.
struct Broadcasts: Sendable {
    /// By `key(of:)`. Of two records with the same number only the later one is here.
    var running: [UInt64: Broadcast] = [:]
    /// To be told to each replica with the next records, or soon.
    var committed = NodeLists<StoreRequest.Committed>()
    var isFlushPlanned = false

    static func key(of record: Record) -> UInt64 { record.version.time ^ record.version.writer }
}

/// A list for each of a few nodes. To compare their names costs less than to hash one.
struct NodeLists<Element: Sendable>: Sendable {
    private(set) var lists: [(node: String, elements: [Element])] = []

    mutating func append(_ element: Element, for nodes: [String]) {
        for node in nodes {
            if let index = lists.firstIndex(where: { $0.node == node }) {
                lists[index].elements.append(element)
            } else {
                lists.append((node, [element]))
            }
        }
    }

    mutating func remove(_ node: String) -> [Element] {
        lists.firstIndex { $0.node == node }.map { lists.remove(at: $0).elements } ?? []
    }
}
