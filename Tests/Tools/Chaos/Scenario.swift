internal import KVHistory
internal import KVSharding

/// The plan of a history. The seed decides all of it, except when the system runs each process.
struct Scenario {
    let seed: UInt64
    let milliseconds: Int
    let mode: Mode
    let nodes: [String]
    let contents: Contents
    /// A process is ended only while the cluster is ready. Clusters with disks do not need that.
    let isCareful: Bool
    /// The clients send their writes to all replicas: in every second history.
    var replicatesWrites: Bool { seed % 2 == 1 }
    /// The event loops of each server: two in every third history.
    var threads: Int { seed % 3 == 0 ? 2 : 1 }
    /// The maps, in their order.
    let series: MapSeries
    let events: [Event]

    static let clientCount = 4
    static let callersPerClient = 5
    static let redisCallerCount = 4

    init(seed: UInt64, milliseconds: Int, mode: Mode) {
        self.mode = mode
        self.seed = seed
        self.milliseconds = milliseconds
        var random = SeededRandom.stream(1, of: seed)
        nodes = (1...random.number(2...5)).map { "n\($0)" }
        var contents = Contents(keyCount: random.number(3...30))
        contents.valueBytesMax = random.chance(0.2) ? 40_000 : 0
        self.contents = contents
        isCareful = random.chance(0.7) && !mode.hasDisks
        let minReplicas = random.chance(0.15) ? 1 : 2
        let series = MapSeries(
            nodes: nodes,
            shardCount: random.number(1...6),
            replicas: random.number(minReplicas...min(3, nodes.count)),
            minReplicas: minReplicas
        )
        var schedule = Schedule(nodes: nodes, milliseconds: milliseconds, mode: mode, series: series)
        schedule.draw(seed)
        self.series = schedule.series
        events = schedule.events.sorted { $0.at < $1.at }
    }

    /// Everything that the seed decided, as text.
    var lines: [String] {
        [
            "seed \(seed), \(milliseconds) ms, \(mode), \(contents)\(isCareful ? ", careful" : "")",
            "\(threads) threads\(replicatesWrites ? ", replicating clients" : "")",
        ]
            + series.maps.enumerated().map { index, owners in
                "map \(index + 1): \(owners.map { $0.joined(separator: ",") }.joined(separator: " | "))"
            }
            + events.map { "\($0.at) ms: \($0.fault)" }
    }
}
