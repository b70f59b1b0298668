/// What is done to the cluster.
enum Fault: CustomStringConvertible {
    /// SIGKILL.
    case kill(nodes: [String], downMilliseconds: Int)
    /// SIGTERM: the node hands over its shards, and ends.
    case end(node: String, downMilliseconds: Int)
    /// SIGSTOP, and SIGCONT later.
    case stop(node: String, milliseconds: Int)
    /// Holds the traffic between these sources and a node. With `resets`, their connections are closed afterwards.
    case cut(node: String, sources: [String], directions: [Direction], milliseconds: Int, resets: Bool)
    case delay(node: String, sources: [String], byMilliseconds: Int, milliseconds: Int)
    /// Publishes the map with this number in the series.
    case map(Int)
    /// The map's file is an earlier map for a time, or a new one that lacks the line of a shard.
    case badMap(isStale: Bool, milliseconds: Int)
    /// SIGSTOP of all servers.
    case suspend(milliseconds: Int)
    case secondProcess(node: String)
    /// The node lives, but its port is closed.
    case refuse(node: String, milliseconds: Int)
    /// The node's wall clock jumps, and jumps back later.
    case clock(node: String, bySeconds: Int, milliseconds: Int)
    case fullDisk(nodes: [String], milliseconds: Int)
    /// SIGKILL, and the disks lose what was not flushed; no node = all at once. `tearing` is for `Machine`.
    case powerCut(node: String?, tearing: UInt64?, downMilliseconds: Int)
    case stopEtcd(milliseconds: Int)
    case killEtcd(downMilliseconds: Int)
    case compactEtcd

    static let powerCutOfAll = "power cut of all"

    var kind: String {
        switch self {
        case .kill: "kill"
        case .end: "end"
        case .stop: "stop"
        case .cut: "cut"
        case .delay: "delay"
        case .map: "map"
        case .badMap: "bad map"
        case .suspend: "suspend"
        case .secondProcess: "second process"
        case .refuse: "refuse"
        case .clock: "clock"
        case .fullDisk: "full disk"
        case .powerCut(let node, _, _): node == nil ? Self.powerCutOfAll : "power cut of one"
        case .stopEtcd: "stop etcd"
        case .killEtcd: "kill etcd"
        case .compactEtcd: "compact etcd"
        }
    }

    var description: String {
        switch self {
        case .kill(let nodes, let down): "kill \(nodes.joined(separator: ", ")), start again after \(down) ms"
        case .end(let node, let down): "end \(node), start again after \(down) ms"
        case .stop(let node, let milliseconds): "stop \(node) for \(milliseconds) ms"
        case .cut(let node, let sources, let directions, let milliseconds, let resets):
            "cut \(directions.map(\.rawValue).joined(separator: "+")) of \(sources.joined(separator: ", ")) to \(node) "
                + "for \(milliseconds) ms\(resets ? ", then reset" : "")"
        case .delay(let node, let sources, let by, let milliseconds):
            "delay \(sources.joined(separator: ", ")) to \(node) by \(by) ms for \(milliseconds) ms"
        case .map(let number): "map \(number)"
        case .badMap(let isStale, let milliseconds): "\(isStale ? "stale" : "incomplete") map for \(milliseconds) ms"
        case .suspend(let milliseconds): "stop all nodes for \(milliseconds) ms"
        case .secondProcess(let node): "start a second process of \(node)"
        case .refuse(let node, let milliseconds): "refuse connections to \(node) for \(milliseconds) ms"
        case .clock(let node, let by, let milliseconds): "move the clock of \(node) by \(by) s for \(milliseconds) ms"
        case .fullDisk(let nodes, let milliseconds):
            "fill the disk of \(nodes.joined(separator: ", ")) for \(milliseconds) ms"
        case .powerCut(let node, let tearing, let down):
            "cut the power of \(node ?? "all nodes") for \(down) ms\(tearing == nil ? "" : ", with torn writes")"
        case .stopEtcd(let milliseconds): "stop etcd for \(milliseconds) ms"
        case .killEtcd(let down): "kill etcd, start again after \(down) ms"
        case .compactEtcd: "compact etcd"
        }
    }
}
