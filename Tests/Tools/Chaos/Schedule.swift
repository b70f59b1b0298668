internal import KVHistory
internal import KVSharding

/// Faults of one lane wait for each other.
enum Lane: UInt64, CaseIterable {
    case processes = 2
    case links
    case maps
    case machines
    case etcd
}

struct Event {
    var at: Int
    var lane: Lane
    var fault: Fault
}

/// Chooses the faults and their times. Each lane has random numbers of its own.
struct Schedule {
    let nodes: [String]
    let milliseconds: Int
    let mode: Mode
    var series: MapSeries
    private(set) var events: [Event] = []

    init(nodes: [String], milliseconds: Int, mode: Mode, series: MapSeries) {
        self.mode = mode
        self.nodes = nodes
        self.milliseconds = milliseconds
        self.series = series
    }

    mutating func draw(_ seed: UInt64) {
        for lane in Lane.allCases where lane != .etcd || mode.hasEtcd {
            var random = SeededRandom.stream(lane.rawValue, of: seed)
            // Sometimes skip a lane, to find bugs that appear only without its faults.
            if lane != .etcd, random.chance(0.2) { continue }
            let pause = random.number(500...3000)
            var at = random.number(200...pause + 200)
            while at < milliseconds {
                events.append(Event(at: at, lane: lane, fault: fault(lane, &random)))
                at += random.number(pause / 2...2 * pause)
            }
        }
        if mode.hasDisks { drawPowerCuts(seed) }
    }

    /// Schedules one power cut of all nodes per 3 seconds, and at least two.
    private mutating func drawPowerCuts(_ seed: UInt64) {
        var random = SeededRandom.stream(50, of: seed)
        let count = max(2, milliseconds / 3000)
        let part = milliseconds / count
        for index in 0..<count {
            let at = index * part + random.number(part / 4...part)
            events.append(Event(at: at, lane: .processes, fault: powerCut(of: nil, &random)))
        }
    }

    private func powerCut(of node: String?, _ random: inout SeededRandom) -> Fault {
        let tearing: UInt64? = random.chance(0.3) ? random.next() : nil
        return .powerCut(node: node, tearing: tearing, downMilliseconds: random.number(0...300))
    }

    private mutating func fault(_ lane: Lane, _ random: inout SeededRandom) -> Fault {
        switch lane {
        case .processes: return process(&random)
        case .links: return link(&random)
        case .machines: return machine(&random)
        case .etcd: return etcd(&random)
        case .maps:
            if random.chance(0.25) {
                let isStale = series.maps.count > 1 && random.chance(0.5)
                return .badMap(isStale: isStale, milliseconds: random.number(300...1500))
            }
            series.append(MapSeries.Change.allCases.randomElement(using: &random)!, &random)
            return .map(series.maps.count)
        }
    }

    private func process(_ random: inout SeededRandom) -> Fault {
        let node = nodes.randomElement(using: &random)!
        let milliseconds = random.number(50...2500)
        switch random.number(1...12) {
        case 1...2 where mode.hasDisks: return powerCut(of: node, &random)
        case 1...5: return .kill(nodes: [node], downMilliseconds: milliseconds)
        case 6: return .kill(nodes: nodes.filter { $0 == node || random.chance(0.5) }, downMilliseconds: milliseconds)
        case 7: return .end(node: node, downMilliseconds: milliseconds)
        case 8: return .suspend(milliseconds: milliseconds)
        case 9: return .secondProcess(node: node)
        default: return .stop(node: node, milliseconds: milliseconds)
        }
    }

    private func machine(_ random: inout SeededRandom) -> Fault {
        let node = nodes.randomElement(using: &random)!
        if mode.hasDisks, random.chance(0.6) {
            return .fullDisk(nodes: random.chance(0.3) ? nodes : [node], milliseconds: random.number(100...1200))
        }
        let seconds = [2, 90, 3600, 400 * 86_400].randomElement(using: &random)! * (random.chance(0.5) ? 1 : -1)
        return .clock(node: node, bySeconds: seconds, milliseconds: random.number(100...3000))
    }

    private func etcd(_ random: inout SeededRandom) -> Fault {
        switch random.number(1...3) {
        case 1: .stopEtcd(milliseconds: random.number(100...3000))
        case 2: .killEtcd(downMilliseconds: random.number(0...1500))
        default: .compactEtcd
        }
    }

    private func link(_ random: inout SeededRandom) -> Fault {
        let node = nodes.randomElement(using: &random)!
        let others = nodes.filter { $0 != node }
        let sources =
            switch random.number(1...5) {
            case 1, 2: others
            case 3: others + Relay.clients
            case 4: [others.randomElement(using: &random)!]
            default: [Relay.clients.randomElement(using: &random)!]
            }
        let milliseconds = random.number(100...3000)
        if random.chance(0.15) { return .refuse(node: node, milliseconds: milliseconds) }
        if random.chance(0.25) {
            let by = random.number(5...600)
            return .delay(node: node, sources: sources, byMilliseconds: by, milliseconds: milliseconds)
        }
        let directions = [Direction.allCases, [.requests], [.answers]].randomElement(using: &random)!
        return .cut(
            node: node,
            sources: sources,
            directions: directions,
            milliseconds: milliseconds,
            resets: random.chance(0.5)
        )
    }
}
