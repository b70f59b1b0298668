internal import KVShardMap
internal import KVWire

/// The random streams of the simulated world: the delays of links, disks, timers and the registry.
///
/// In a random history each subject has a new stream in each millisecond. So one message less changes the delay of no
/// other one. In a scripted scenario all subjects share one stream.
final class Noise {
    private unowned let cluster: SimulatedCluster
    private var shared: SeededRandom?
    private var seed: UInt64 = 0
    /// The streams that have been used at `time`.
    private var streams: [UInt64: SeededRandom] = [:]
    private var time: UInt64 = 0

    init(_ cluster: SimulatedCluster, seed: UInt64) {
        self.cluster = cluster
        shared = SeededRandom(seed: seed)
    }

    /// Gives each subject its own streams.
    func separate(seed: UInt64) {
        self.seed = seed
        shared = nil
    }

    subscript(purpose: String, machine: String) -> SeededRandom {
        get { stream(SeededRandom.hash(machine, after: SeededRandom.hash(purpose))) }
        set { store(newValue, SeededRandom.hash(machine, after: SeededRandom.hash(purpose))) }
    }

    subscript(packet: Network.Packet) -> SeededRandom {
        get { stream(subject(of: packet)) }
        set { store(newValue, subject(of: packet)) }
    }

    private func subject(of packet: Network.Packet) -> UInt64 {
        let kind = 2 * UInt64(packet.method.rawValue) + (packet.isAnswer ? 1 : 0)
        return SeededRandom.hash(packet.link.to, after: SeededRandom.hash(packet.link.from, after: kind << 8))
    }

    private func stream(_ subject: UInt64) -> SeededRandom {
        if let shared { return shared }
        // Steps count their time from the begin of the faults, however long the cluster's start has taken.
        let now = cluster.steps.origin == nil ? ~(cluster.awake - cluster.beginning) : cluster.steps.elapsed
        if exchange(&time, with: now) != now { streams.removeAll(keepingCapacity: true) }
        return streams[subject] ?? .stream(hash: subject, now, of: seed)
    }

    private func store(_ stream: SeededRandom, _ subject: UInt64) {
        if shared == nil { streams[subject] = stream } else { shared = stream }
    }
}

extension SeededRandom {
    /// A sequence that depends only on the seed, the name and the number.
    static func stream(_ name: String, _ number: UInt64 = 0, of seed: UInt64) -> SeededRandom {
        stream(hash: hash(name), number, of: seed)
    }

    fileprivate static func stream(hash: UInt64, _ number: UInt64, of seed: UInt64) -> SeededRandom {
        let named = SeededRandom(seed: SeededRandom(seed: seed).first ^ hash)
        return SeededRandom(seed: SeededRandom(seed: named.first ^ number).first)
    }

    /// FNV-1a. Unlike `hashValue`, it is the same in every process.
    static func hash(_ name: String, after start: UInt64 = 0xcbf2_9ce4_8422_2325) -> UInt64 {
        name.utf8.reduce(start) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    }

    /// The next number, which stays in the sequence.
    var first: UInt64 {
        var copy = self
        return copy.next()
    }
}
