import KVRedisCommands
import KVReplica
import KVWire

extension SlowCallSummary {
    /// Summarizes the current Run by its most expensive Redis command.
    init(_ runs: RunExecutor) {
        let subject = runs.subject
        let redis = subject.map { RedisCommand(number: $0.command.number, database: UInt8(runs.database)) }
        self.init(.run, key: subject?.key ?? .empty, redis: redis)
    }
}
