/// Every command of the Redis port. The session, the interpreter, COMMAND and docs/reference/redis.md follow it.
package enum CommandTable {
    private typealias Row = CommandInfo.Row

    package static let all: [CommandInfo] = {
        var commands: [CommandInfo] = []
        for group in CommandInfo.Group.allCases {
            for fields in rows(of: group) {
                let row = UnsafeMutablePointer<Row>.allocate(capacity: 1)
                row.initialize(to: fields)
                row.pointee.group = group
                row.pointee.number = UInt16(commands.count)
                commands.append(CommandInfo(row: row))
            }
        }
        return commands
    }()

    /// Looks a command up by name, ignoring case and without allocating.
    package static func find(name: Bytes) -> CommandInfo? { name.count > 32 ? nil : index[slot(of: name, in: index)] }

    /// The error reply to a command that is not in the table. It begins with Redis' exact wording, which clients match.
    package static func unknownCommandError(_ arguments: Arguments) -> String {
        let name = String(decoding: (arguments.first ?? .empty).prefix(128), as: UTF8.self)
        return "ERR unknown command '\(name)': ShardKV does not support it; docs/reference/redis.md lists the commands"
    }

    /// A hash table with linear probing.
    private nonisolated(unsafe) static let index = {
        let index = UnsafeMutableBufferPointer<CommandInfo?>.allocate(capacity: slotCount)
        index.initialize(repeating: nil)
        for command in all { index[slot(of: Bytes(literal: command.row.pointee.name), in: index)] = command }
        return index
    }()
    private static var slotCount: Int { 1024 }

    private static func slot(of name: Bytes, in index: UnsafeMutableBufferPointer<CommandInfo?>) -> Int {
        var slot = name.reduce(0) { $0 &* 31 &+ Int($1 | 0x20) } & (slotCount - 1)
        while let command = index[slot], !name.spells(command.row.pointee.name) { slot = (slot + 1) % slotCount }
        return slot
    }

    private static func session(
        _ name: StaticString,
        _ arity: Int,
        _ command: SessionCommand,
        _ flags: CommandInfo.Flags = []
    ) -> Row {
        Row(name: name, arity: arity, keys: .none, flags: flags, session: command, body: nil)
    }

    private static func command(
        _ name: StaticString,
        _ arity: Int,
        _ flags: CommandInfo.Flags = [],
        keys: CommandInfo.Keys = .through(last: 1),
        session: SessionCommand? = nil,
        run body: @escaping CommandInfo.Body
    ) -> Row {
        Row(name: name, arity: arity, keys: keys, flags: flags, session: session, body: body)
    }

    private static func rows(of group: CommandInfo.Group) -> [Row] {
        switch group {
        case .connection:
            [
                session("auth", -2, .auth),
                session("hello", -1, .hello),
                command("ping", -1, keys: .none, session: .ping, run: ServerCommands.ping),
                command("echo", 2, keys: .none, session: .echo) { $0.reply.bulk($0[1]) },
                command("time", 1, keys: .none, run: ServerCommands.time),
                session("quit", -1, .quit),
                session("reset", 1, .reset),
                session("select", 2, .select),
                session("client", -2, .client),
                session("command", -1, .command),
                session("info", -1, .info),
                session("role", 1, .role),
                session("config", -2, .config),
                session("slowlog", -2, .slowlog),
                session("wait", 3, .wait),
                session("readonly", 1, .readonly),
                session("readwrite", 1, .readwrite),
            ]
        case .discovery:
            [session("sentinel", -2, .sentinel), session("cluster", -2, .cluster)]
        case .scans:
            [
                session("scan", -2, .scan, .noMulti),
                session("keys", 2, .keys, .noMulti),
                session("dbsize", 1, .dbsize, .noMulti),
                session("flushdb", -1, .flushdb, [.write, .noMulti]),
                session("flushall", -1, .flushall, [.write, .noMulti]),
            ]
        case .transactions:
            [
                session("multi", 1, .multi),
                session("exec", 1, .exec),
                session("discard", 1, .discard),
                command("watch", -2, .noScript, keys: .through(last: -1), session: .watch, run: KeyCommands.versions),
                session("unwatch", 1, .unwatch),
            ]
        case .messages:
            [
                command("publish", 3, .write) { try $0.interpreter.publisher.publish($0) },
                session("subscribe", -2, .subscribe, .noMulti),
                session("unsubscribe", -1, .unsubscribe, .noMulti),
                session("psubscribe", -2, .psubscribe, .noMulti),
                session("punsubscribe", -1, .punsubscribe, .noMulti),
            ]
        case .keys:
            [
                command("del", -2, .write, keys: .through(last: -1), run: KeyCommands.delete),
                command("unlink", -2, .write, keys: .through(last: -1), run: KeyCommands.delete),
                command("exists", -2, keys: .through(last: -1), run: KeyCommands.exists),
                command("touch", -2, keys: .through(last: -1), run: KeyCommands.exists),
                command("type", 2, run: KeyCommands.type),
                command("keyversion", 2, run: KeyCommands.version),
                command("rename", 3, .write, keys: .through(last: 2)) { try KeyCommands.rename($0, overwriting: true) },
                command("renamenx", 3, .write, keys: .through(last: 2)) {
                    try KeyCommands.rename($0, overwriting: false)
                },
                command("expire", -3, .write) { try KeyCommands.expire($0, .seconds) },
                command("pexpire", -3, .write) { try KeyCommands.expire($0, .milliseconds) },
                command("expireat", -3, .write) { try KeyCommands.expire($0, .unixSeconds) },
                command("pexpireat", -3, .write) { try KeyCommands.expire($0, .unixMilliseconds) },
                command("persist", 2, .write, run: KeyCommands.persist),
                command("ttl", 2) { KeyCommands.expiry($0, .seconds) },
                command("pttl", 2) { KeyCommands.expiry($0, .milliseconds) },
                command("expiretime", 2) { KeyCommands.expiry($0, .unixSeconds) },
                command("pexpiretime", 2) { KeyCommands.expiry($0, .unixMilliseconds) },
            ]
        case .strings:
            [
                command("get", 2, run: StringCommands.get),
                command("set", -3, .write, run: StringCommands.set),
                command("setnx", 3, .write) { try StringCommands.setMany($0, overwriting: false) },
                command("setex", 4, .write) { try StringCommands.setExpiring($0, .seconds) },
                command("psetex", 4, .write) { try StringCommands.setExpiring($0, .milliseconds) },
                command("getset", 3, .write, run: StringCommands.getAndSet),
                command("getdel", 2, .write, run: StringCommands.getAndDelete),
                command("getex", -2, .write, run: StringCommands.getAndExpire),
                command("delifeq", 3, .write) { try StringCommands.delete($0, comparingWith: $0[2]) },
                command("delex", -2, .write, run: StringCommands.deleteOnCondition),
                command("mget", -2, keys: .through(last: -1), run: StringCommands.getMany),
                command("mset", -3, .write, keys: .through(last: -1, step: 2)) {
                    try StringCommands.setMany($0, overwriting: true)
                },
                command("msetnx", -3, .write, keys: .through(last: -1, step: 2)) {
                    try StringCommands.setMany($0, overwriting: false)
                },
                command("msetex", -4, .write, keys: .countedPairs, run: StringCommands.setManyExpiring),
                command("incr", 2, .write) { try StringCommands.increment($0, by: 1) },
                command("incrby", 3, .write) { try StringCommands.increment($0, by: $0.integer(2)) },
                command("decr", 2, .write) { try StringCommands.increment($0, by: -1) },
                command("decrby", 3, .write, run: StringCommands.decrement),
                command("incrbyfloat", 3, .write, run: StringCommands.incrementByFloat),
                command("append", 3, .write, run: StringCommands.append),
                command("strlen", 2, run: StringCommands.length),
                command("getrange", 4, run: StringCommands.getRange),
                command("setrange", 4, .write, run: StringCommands.setRange),
            ]
        case .hashes:
            [
                command("hget", 3) { try HashCommands.get($0, many: false) },
                command("hmget", -3) { try HashCommands.get($0, many: true) },
                command("hgetall", 2) { try HashCommands.list($0, fields: true, values: true) },
                command("hkeys", 2) { try HashCommands.list($0, fields: true, values: false) },
                command("hvals", 2) { try HashCommands.list($0, fields: false, values: true) },
                command("hlen", 2) { try CollectionCommands.count($0, .hash) },
                command("hexists", 3) { try CollectionCommands.contains($0, .hash) },
                command("hstrlen", 3, run: HashCommands.valueLength),
                command("hset", -4, .write) { try HashCommands.set($0, countingNewFields: true) },
                command("hmset", -4, .write) { try HashCommands.set($0, countingNewFields: false) },
                command("hsetnx", 4, .write, run: HashCommands.setIfAbsent),
                command("hdel", -3, .write) { try CollectionCommands.remove($0, .hash) },
                command("hgetdel", -5, .write, run: HashCommands.getAndDelete),
                command("hincrby", 4, .write, run: HashCommands.increment),
                command("hincrbyfloat", 4, .write, run: HashCommands.incrementByFloat),
                command("hrandfield", -2) { try RandomItems.reply(to: $0, from: .hash) },
                command("hscan", -3) { try CollectionCommands.scan($0, .hash) },
            ]
        case .sets:
            [
                command("sadd", -3, .write, run: SetCommands.add),
                command("srem", -3, .write) { try CollectionCommands.remove($0, .set) },
                command("sismember", 3) { try CollectionCommands.contains($0, .set) },
                command("smismember", -3) { try CollectionCommands.contains($0, .set, many: true) },
                command("smembers", 2, run: SetCommands.members),
                command("scard", 2) { try CollectionCommands.count($0, .set) },
                command("smove", 4, .write, keys: .through(last: 2), run: SetCommands.move),
                command("spop", -2, .write, run: SetCommands.pop),
                command("srandmember", -2) { try RandomItems.reply(to: $0, from: .set) },
                command("sunion", -2, keys: .through(last: -1)) { try SetOperation.union.reply(to: $0) },
                command("sinter", -2, keys: .through(last: -1)) { try SetOperation.intersection.reply(to: $0) },
                command("sdiff", -2, keys: .through(last: -1)) { try SetOperation.difference.reply(to: $0) },
                command("sunionstore", -3, .write, keys: .through(last: -1)) { try SetOperation.union.store($0) },
                command("sinterstore", -3, .write, keys: .through(last: -1)) {
                    try SetOperation.intersection.store($0)
                },
                command("sdiffstore", -3, .write, keys: .through(last: -1)) { try SetOperation.difference.store($0) },
                command("sscan", -3) { try CollectionCommands.scan($0, .set) },
            ]
        case .lists:
            [
                command("lpush", -3, .write) { try ListCommands.push($0, .left) },
                command("rpush", -3, .write) { try ListCommands.push($0, .right) },
                command("lpushx", -3, .write) { try ListCommands.push($0, .left, creating: false) },
                command("rpushx", -3, .write) { try ListCommands.push($0, .right, creating: false) },
                command("lpop", -2, .write) { try ListCommands.pop($0, .left) },
                command("rpop", -2, .write) { try ListCommands.pop($0, .right) },
                command("llen", 2) { try CollectionCommands.count($0, .list) },
                command("lindex", 3, run: ListCommands.get),
                command("lpos", -3, run: ListCommands.positions),
                command("lrange", 4, run: ListCommands.range),
                command("ltrim", 4, .write, run: ListCommands.trim),
                command("lrem", 4, .write, run: ListCommands.remove),
                command("lset", 4, .write, run: ListCommands.set),
                command("linsert", 5, .write, run: ListCommands.insert),
                command(
                    "blpop",
                    -3,
                    [.write, .noScript],
                    keys: .through(last: -2),
                    session: .blpop,
                    run: ListCommands.tryPop
                ),
            ]
        case .sortedSets:
            [
                command("zadd", -4, .write) { try SortedSetCommands.add($0, increments: false) },
                command("zincrby", 4, .write) { try SortedSetCommands.add($0, increments: true) },
                command("zrem", -3, .write) { try CollectionCommands.remove($0, .zset) },
                command("zscore", 3) { try SortedSetCommands.score($0, many: false) },
                command("zmscore", -3) { try SortedSetCommands.score($0, many: true) },
                command("zcard", 2) { try CollectionCommands.count($0, .zset) },
                command("zcount", 4) { try SortedSetCommands.count($0, by: .score) },
                command("zlexcount", 4) { try SortedSetCommands.count($0, by: .name) },
                command("zrank", 3) { try SortedSetCommands.rank($0, reversed: false) },
                command("zrevrank", 3) { try SortedSetCommands.rank($0, reversed: true) },
                command("zrange", -4) { try SortedSetCommands.range($0, by: nil) },
                command("zrevrange", -4) { try SortedSetCommands.range($0, by: .rank, reversed: true) },
                command("zrangebyscore", -4) { try SortedSetCommands.range($0, by: .score) },
                command("zrevrangebyscore", -4) { try SortedSetCommands.range($0, by: .score, reversed: true) },
                command("zrangebylex", -4) { try SortedSetCommands.range($0, by: .name) },
                command("zrevrangebylex", -4) { try SortedSetCommands.range($0, by: .name, reversed: true) },
                command("zremrangebyrank", 4, .write) { try SortedSetCommands.removeRange($0, by: .rank) },
                command("zremrangebyscore", 4, .write) { try SortedSetCommands.removeRange($0, by: .score) },
                command("zremrangebylex", 4, .write) { try SortedSetCommands.removeRange($0, by: .name) },
                command("zpopmin", -2, .write) { try SortedSetCommands.pop($0, highest: false) },
                command("zpopmax", -2, .write) { try SortedSetCommands.pop($0, highest: true) },
                command("zrandmember", -2) { try RandomItems.reply(to: $0, from: .zset) },
                command("zunionstore", -4, .write) { try SetOperation.union.storeSorted($0) },
                command("zinterstore", -4, .write) { try SetOperation.intersection.storeSorted($0) },
                command("zscan", -3) { try CollectionCommands.scan($0, .zset) },
            ]
        case .scripts:
            [
                command("eval", -3, [.write, .script], keys: .counted, run: ScriptCommands.evaluate),
                command("eval_ro", -3, .script, keys: .counted, run: ScriptCommands.evaluate),
                command(
                    "evalsha",
                    -3,
                    [.write, .script],
                    keys: .counted,
                    session: .evalsha,
                    run: ScriptCommands.evaluateStored
                ),
                command(
                    "evalsha_ro",
                    -3,
                    .script,
                    keys: .counted,
                    session: .evalsha,
                    run: ScriptCommands.evaluateStored
                ),
                command("script", -2, [.write, .script], keys: .none, session: .script, run: ScriptCommands.manage),
            ]
        }
    }
}
