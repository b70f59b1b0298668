import KVCore
import KVSharding
import KVWire

/// Where a kept copy comes from.
struct CopyOrigin: Sendable {
    /// The first view of the stream that filled it.
    var streamStart: UInt64
    /// For a copy from the disk: the view of its newest record.
    var newestView: UInt64 = 0
    /// R13: the node's memory did not suffice to bring it up to date.
    var isInTheWay = false
    /// R16: a catch-up has found records in it that a recovery lacked.
    var isAhead = false
    var isBeingSetAside = false
}

/// What a node knows of one shard, and its own replica, if it has one.
struct Replica: Sendable {
    let shard: Int

    /// The newest that is known; nil = the shard never had one.
    var view: ShardView?
    /// That view as the registry has it. Heartbeats and Stores pass these bytes on.
    var viewEntry: HeartbeatResponse.ViewEntry?
    /// Counts the node's changes of views; other nodes ask for those that they lack.
    var change: UInt64 = 0
    var learnedAt = MonotonicTime.zero

    /// The records that the node keeps without a replica (R15); nil = none.
    var copy: CopyOrigin?
    /// Since when nothing keeps the shard, whose members are lost, from going on.
    var recoverableAt: MonotonicTime?

    // MARK: This node's replica

    /// The view in which it joined; 0 = there is no replica here.
    var joined: UInt64 = 0
    /// It has everything that was acknowledged before it joined.
    var isComplete = false
    var memberSince = MonotonicTime.zero
    /// Its disk has failed a durable write, so it leaves as soon as it may (R17).
    var hasFailedDisk = false
    /// A copy from another replica is under way.
    var isCopying = false
    var copyAttempts = 0
    var copyAt = MonotonicTime.zero
    /// It can't keep up, or has no memory: it stops joining for a while.
    var givesUp = false
    /// It began with a copy that has records which a recovery lacked (R16).
    var isAhead = false
    /// When it may join again, and how long it waits the next time.
    var joinAt = MonotonicTime.zero
    var joinPause: UInt64 = 0

    // MARK: As the primary (S7)

    /// The view in which it became the primary.
    var primarySince: UInt64 = 0
    /// It has the tails of all other replicas.
    var isReady = false
    /// The nodes that have sent their tails, and those that are being asked.
    var gathered: Set<String> = []
    var gathering: Set<String> = []
    var gatherAt = MonotonicTime.zero
    /// It was the primary, and the next primary has not asked for its tail yet.
    var owesHandover = false
    /// It is this shard's turn to go to the primary that the map prefers.
    var mayHandOver = false

    // MARK: Changing the view

    /// A compare-and-set is under way.
    var isProposed = false
    /// The primary wants a view with a greater number than this.
    var raiseAbove: UInt64 = 0
    /// The members that the proposal drops: they get no grant until it is decided (R8).
    var dropping: Set<String> = []
    /// The answer to a proposal was lost.
    var isInDoubt = false
    /// Nodes whose copies an operator has declared lost.
    var givenUp: Set<String> = []
    /// An operator has declared the disks lost without which its members have started.
    var hasGivenUpDisks = false

    init(shard: Int) { self.shard = shard }

    /// The revision of the view's entry in the registry.
    var revision: UInt64 { viewEntry?.revision ?? 0 }

    /// The other replicas.
    func others(than node: String) -> [ShardView.Replica] { view?.replicas.filter { $0.node != node } ?? [] }
}
