internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVServerProtocol
internal import Synchronization

/// Answers SLOWLOG with the Redis commands that have kept this node's event loops busy. A token sees only those whose
/// first key it may read.
final class SlowLogView: Sendable {
    /// For each token's name, the newest entry at its last SLOWLOG RESET. No token can erase what others see.
    private let resets = Mutex<[String: Int]>([:])

    func execute(_ arguments: Arguments, for client: Client) throws(ErrorReply) {
        let grant = client.grant
        let reset = resets.withLock { $0[grant.name] } ?? 0
        let calls = client.port.host.expensiveCalls.filter { $0.id > reset && grant.maySee($0) }
        switch (arguments[1], arguments.count) {
        case ("len", 2): client.reply.integer(calls.count)
        case ("reset", 2):
            resets.withLock { $0[grant.name] = calls.last?.id ?? reset }
            client.reply.ok()
        case ("get", 2...3):
            guard let count = arguments.count == 2 ? 10 : arguments[2].integer, count >= -1 else {
                throw ErrorReply("ERR count should be greater than or equal to -1")
            }
            let newest = calls.suffix(count < 0 ? calls.count : count).reversed()
            client.reply.array(newest.count)
            for call in newest { write(call, for: grant, to: client) }
        default: throw .unknownSubcommand(arguments)
        }
    }

    private func write(_ call: SlowCall, for grant: CallerGrant, to client: Client) {
        let age = client.port.host.now.milliseconds(since: call.endedAt)
        let caller = grant.maySeeCaller(of: call) ? call.caller : ClientName()
        let reply = client.reply
        reply.array(6)
        reply.integer(call.id)
        reply.integer(Int(SteadyClock.wall.earlier(by: age).milliseconds / 1000))
        reply.integer(Int(call.microseconds))
        reply.array(call.key.isEmpty ? 1 : 2)
        reply.bulk(call.command)
        if !call.key.isEmpty { reply.bulk(call.key) }
        // Libraries expect a port, which the log does not keep.
        reply.bulk("\(caller.host):0")
        reply.bulk(caller.token)
    }
}

extension CallerGrant {
    fileprivate func maySeeCaller(of call: SlowCall) -> Bool { call.caller.token == name || readPrefixes.contains([]) }

    fileprivate func maySee(_ call: SlowCall) -> Bool {
        guard let database = call.database else { return false }
        if call.key.isEmpty { return maySeeCaller(of: call) }
        let key = RecordSpace.aclPrefix(of: database) + call.key
        return readPrefixes.contains { key.starts(with: $0) }
    }
}
