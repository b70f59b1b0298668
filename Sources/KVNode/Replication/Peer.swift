import KVCore

/// What a node knows of another node: whether it is alive, and which grants they have given each other.
struct Peer: Sendable {
    let name: String
    /// Since when it is known; silence counts from then.
    var knownSince: MonotonicTime
    /// It gets heartbeats.
    var isCalled = true

    /// The values from its last answer.
    var process: UInt64 = 0
    /// When the last heartbeat was sent that it answered.
    var contactAt = MonotonicTime.zero
    /// When its last heartbeat arrived, and from which of its processes.
    var askedAt = MonotonicTime.zero
    var askingProcess: UInt64 = 0
    /// When its last heartbeat arrived that did not complain of missing answers.
    var hearsAt = MonotonicTime.zero
    /// When it last failed to answer this node in time.
    var troubledAt: MonotonicTime?
    /// The nodes that have lately failed to answer it in time, the latest first.
    var troubled: [String] = []
    /// Until when it lets this node read, and which of its processes said so.
    var grantUntil = MonotonicTime.zero
    var grantingProcess: UInt64 = 0
    /// For each of its processes, the end of the last grant that this node gave it.
    var granted: [UInt64: MonotonicTime] = [:]
    /// How many shards are about to be taken from it: it gets no grant meanwhile (R8).
    var dropCount = 0
    /// Its last change of views that this node has taken in.
    var knownChange: UInt64 = 0
    var hasRoom = true
    var isLeaving = false
    /// The time up to which its disk has all records. Nil = it has not reported that.
    var flushedAt: MonotonicTime?
    /// Its disk is far behind, so no write can be durable there.
    var isDiskBehind = false
    /// How far its wall clock is ahead of this node's, in milliseconds.
    var clockAhead: Int64 = 0

    /// A heartbeat is under way.
    var isAsked = false
    var askAt = MonotonicTime.zero
    /// It answered heartbeats but no Store; until then it counts as silent.
    var stuckUntil = MonotonicTime.zero
    /// When the first of those Stores was sent.
    var stuckSince = MonotonicTime.zero
    /// From when on a Store that succeeds ends its silence again.
    var pardonAt = MonotonicTime.zero
    /// A Store has succeeded since the last late one.
    var storesAgain = false
    /// Its state at the last tick.
    var isSilent = false
    var isReported = false
    var link = LinkQuality()

    init(name: String, now: MonotonicTime) {
        self.name = name
        knownSince = now
    }

    /// When it last answered, or when it became known.
    var heardAt: MonotonicTime { max(contactAt, knownSince) }

    func grantedUntil(_ process: UInt64) -> MonotonicTime { granted[process] ?? .zero }

    mutating func grant(_ process: UInt64, until: MonotonicTime, now: MonotonicTime) {
        granted[process] = max(until, granted[process] ?? .zero)
        if granted.count > 4 { granted = granted.filter { $0.value > now } }
    }
}
