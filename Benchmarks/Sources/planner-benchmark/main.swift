// Runs events in a modelled cluster with three zones. For each it prints, with tabs between them: the event, the
// replicas that moved, the fewest that had to, the maps, and the CPU seconds of the longest plan.
//
// Usage: planner-benchmark NODES SHARDS
import Glibc
import KVCluster
import KVSharding
import PlannerModel

func measure(nodes: Int, shards: Int) throws {
    var cluster = try PlannerModel(nodes: nodes, shards: shards, zones: 3)
    func report(_ event: String, minimum: Int) {
        print(event, cluster.moves, minimum, cluster.maps, cluster.longestSeconds, separator: "\t")
        (cluster.moves, cluster.maps, cluster.longestSeconds) = (0, 0, 0)
    }
    func held(by names: [String]) -> Int {
        cluster.map.shards.flatMap(cluster.map.members).count(where: Set(names).contains)
    }
    func lose(_ event: String, _ names: [String], _ act: () -> Void) throws {
        let minimum = held(by: names)
        act()
        try cluster.settle()
        report(event, minimum: minimum)
    }
    func grow(_ event: String, by count: Int) throws {
        let names = (0..<count).map { cluster.start(zone: "z\($0 % 3)") }
        try cluster.settle()
        report(event, minimum: held(by: names))
    }
    func interrupt(_ event: String, _ names: [String], _ conditions: [Planner.Condition]) throws {
        for condition in conditions {
            cluster.set(names, to: condition)
            try cluster.settle()
        }
        report(event, minimum: 0)
    }

    report("the first map", minimum: 0)
    try lose("one dies", ["n1"]) { cluster.set("n1", to: .overdue) }
    try grow("one joins", by: 1)
    try lose("one is removed", ["n2"]) { cluster.planner.policy.removed = ["n2"] }
    if nodes >= 100 {
        try grow("a tenth more join", by: nodes / 10)
        let dead = Array(cluster.map.nodeNames.prefix(nodes / 100))
        try lose("a hundredth die", dead) { cluster.set(dead, to: .overdue) }
    }
    try interrupt("one restarts", [cluster.map.nodeNames[0]], [.silent, .returned, .steady])
    let zone = cluster.map.nodeNames.filter { cluster.map.zone(of: $0) == "z0" }
    try interrupt("a zone is lost, and comes back", zone, [.silent, .overdue, .returned, .steady])
}

let numbers = CommandLine.arguments.dropFirst().compactMap { Int($0) }
guard numbers.count == 2, numbers[0] >= 6, (1...ShardMap.maxShards).contains(numbers[1]) else {
    print("usage: planner-benchmark NODES SHARDS, with at least 6 nodes")
    exit(2)
}
try measure(nodes: numbers[0], shards: numbers[1])
