import KVMetadata
package import KVWire

/// One direction between two processes.
package struct Link: Hashable, Comparable {
    package var from: String
    package var to: String

    package init(_ from: String, _ to: String) {
        self.from = from
        self.to = to
    }

    package static func < (left: Link, right: Link) -> Bool { (left.from, left.to) < (right.from, right.to) }
}

/// What happens to messages between the simulated processes.
package struct Network {
    package struct Conditions: Sendable {
        package var delayMilliseconds: ClosedRange<UInt64>
        package var lossProbability: Double
        package var duplicationProbability: Double
        /// Messages of one connection overtake each other, as they can when it breaks and a new one follows.
        package var reorders = false

        package init(
            delayMilliseconds: ClosedRange<UInt64> = 1...20,
            lossProbability: Double = 0,
            duplicationProbability: Double = 0
        ) {
            self.delayMilliseconds = delayMilliseconds
            self.lossProbability = lossProbability
            self.duplicationProbability = duplicationProbability
        }
    }

    /// A request or its answer.
    package struct Packet {
        package var link: Link
        package var request: any RequestMessage
        package var isAnswer: Bool

        package var method: Method { type(of: request).method }

        /// It is an AppendEntries request with entries, or a heartbeat with padding, or the answer to such a heartbeat.
        package var isLarge: Bool {
            if let heartbeat = request as? HeartbeatRequest { return !heartbeat.padding.isEmpty }
            return !isAnswer && (request as? AppendEntriesRequest)?.batches.count ?? 0 > 64
        }
    }

    /// One direction of a connection. A node has up to five connections to another one.
    private struct Flow: Hashable {
        var link: Link
        var isAnswer: Bool
        var number: Int

        init(_ packet: Packet) {
            (link, isAnswer) = (packet.link, packet.isAnswer)
            switch packet.method {
            case .heartbeat: number = 1
            case .appendEntries: number = 2
            case .getShardContents: number = 3
            case .gather: number = 4
            default: number = 0
            }
        }
    }

    package var conditions: Conditions
    /// Chooses the messages that wait until `SimulatedCluster.release`.
    package var holds: (Packet) -> Bool = { _ in false }
    var held: [(packet: Packet, arrive: () -> Void)] = []
    private var lastArrivals: [Flow: UInt64] = [:]
    /// Links that are slow for a while.
    package var slow: [Link: ClosedRange<UInt64>] = [:]
    /// On which no connection is accepted.
    package var refused: Set<Link> = []
    /// Links that lose packets, which TCP sends again.
    var retransmitting: Set<Link> = []
    /// The share of the ReportFlushes that are lost.
    var reportLossProbability = 0.0
    /// Links that are cut, with what they deliver when they are mended, or nil if what was sent meanwhile is lost.
    private var cuts: [Link: [() -> Void]?] = [:]

    package init(_ conditions: Conditions = Conditions()) { self.conditions = conditions }

    func delay(_ link: Link) -> ClosedRange<UInt64> { slow[link] ?? conditions.delayMilliseconds }

    /// When a message arrives that the link alone would deliver at `time`.
    mutating func arrival(of packet: Packet, at time: UInt64) -> UInt64 {
        if conditions.reorders { return time }
        func advance(_ last: inout UInt64) -> UInt64 {
            last = max(last, time)
            return last
        }
        return advance(&lastArrivals[Flow(packet), default: 0])
    }

    mutating func cut(_ link: Link, holds: Bool) {
        if cuts[link] == nil { cuts[link] = .some(holds ? [] : nil) }
    }

    /// - Returns: what was held up.
    mutating func mend(_ link: Link) -> [() -> Void] { (cuts.removeValue(forKey: link) ?? nil) ?? [] }

    var cutLinks: [Link] { cuts.keys.sorted() }

    /// - Returns: whether the link is cut, so that the message goes nowhere for now.
    mutating func stops(_ message: @escaping () -> Void, on link: Link) -> Bool {
        guard let held = cuts[link] else { return false }
        if var held {
            held.append(message)
            cuts[link] = .some(held)
        }
        return true
    }
}
