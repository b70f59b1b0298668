/// Why the copy of a shard does not advance, or has to repeat its work.
package enum CopyObstacle: Sendable, Equatable {
    case memory, disk, dropped, changedSource, missedDeletes
    case failure(source: String, String)
}

extension Problem {
    package static func copyStalled(_ shard: Int, at node: String, by obstacle: CopyObstacle) -> Problem {
        let stalls = "check its host for pauses and packet loss"
        let (reason, remedy) =
            switch obstacle {
            case .memory: ("it does not have enough memory", "raise its --max-memory")
            case .disk: ("it is waiting for its disk", "check that disk")
            case .dropped: ("the in-sync replicas have dropped it", stalls)
            case .changedSource: ("its source keeps changing", "find out why the in-sync replicas are failing")
            case .missedDeletes: ("it keeps missing deletes while it is dropped", stalls)
            case .failure(let source, let message):
                ("copying from \(source) fails (\(message))", "check the load and the log of \(source)")
            }
        let summary = "the copy to \(node) is stalled because \(reason)"
        return Problem(.copyStalled, .warning, about: .shards, nodes: [node], shards: [shard], summary, remedy: remedy)
    }
}
