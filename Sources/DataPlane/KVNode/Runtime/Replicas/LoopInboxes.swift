import KVReplica
import KVServerProtocol
import KVWire
import Synchronization

/// For each event loop, the shards that other threads want it to look at.
final class LoopInboxes: Sendable {
    final class Inbox: Sendable {
        fileprivate let state = Mutex<(shards: [Int], loop: (any DeferredResponseSink)?)>(([], nil))
        fileprivate let hasShards = Atomic(false)

        /// Moves the shards that were posted since the last call to the end of `shards`.
        @inline(__always)
        func take(into shards: inout [Int]) {
            guard hasShards.load(ordering: .acquiring) else { return }
            shards += state.withLock { state in
                hasShards.store(false, ordering: .relaxed)
                return exchange(&state.shards, with: [])
            }
        }
    }

    /// The inboxes. The first one is created before its loop, because membership changes may arrive earlier.
    private let state = Mutex((inboxes: [Inbox()], loopCount: 0))

    private let sharesBits = Atomic(false)

    var hasSharedBits: Bool { sharesBits.load(ordering: .relaxed) }
    var loopCount: Int { state.withLock { $0.loopCount } }

    func add(_ loop: any DeferredResponseSink) -> (index: Int, inbox: Inbox) {
        state.withLock { state in
            defer { state.loopCount += 1 }
            if state.loopCount > 0 { state.inboxes.append(Inbox()) }
            if state.loopCount >= 64 { sharesBits.store(true, ordering: .relaxed) }
            state.inboxes[state.loopCount].state.withLock { $0.loop = loop }
            return (state.loopCount, state.inboxes[state.loopCount])
        }
    }

    /// Wakes the loops in the bit set `loops`.
    func wake(_ loops: UInt64) {
        for (index, inbox) in state.withLock({ $0.inboxes }).enumerated()
        where loops & LoopSignals.bit(ofLoop: index) != 0 {
            inbox.state.withLock { $0.loop }?.wake()
        }
    }

    /// Adds the shard to the inboxes of the loops in the bit set `loops`, and wakes them.
    ///
    /// - Parameter caller: the index of a loop that needs no notification.
    func tell(_ loops: UInt64, of shard: Int, except caller: Int? = nil) {
        for (index, inbox) in state.withLock({ $0.inboxes }).enumerated()
        where loops & LoopSignals.bit(ofLoop: index) != 0 && index != caller {
            let loop = inbox.state.withLock { state in
                state.shards.append(shard)
                return inbox.hasShards.exchange(true, ordering: .releasing) ? nil : state.loop
            }
            loop?.wake()
        }
    }
}
