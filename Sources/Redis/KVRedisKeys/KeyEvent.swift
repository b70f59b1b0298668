/// What has happened to a key, for the subscribers of its events. The raw values are Redis' names.
package enum KeyEvent: String, CaseIterable, Sendable {
    case del, expire, persist
    case renameFrom = "rename_from"
    case renameTo = "rename_to"
    case set, setrange, incrby, incrbyfloat, append
    case lpush, rpush, lpop, rpop, linsert, lset, lrem, ltrim
    case sadd, srem, spop, sinterstore, sunionstore, sdiffstore
    case hset, hincrby, hincrbyfloat, hdel
    case zadd, zincr, zrem, zremrangebyscore, zremrangebyrank, zremrangebylex, zpopmin, zpopmax
    case zinterstore, zunionstore
    case expired

    package init?(name: some Collection<UInt8>) { self.init(rawValue: String(decoding: name, as: UTF8.self)) }

    package var name: [UInt8] { Array(rawValue.utf8) }
    package var isRemoval: Bool { self == .del || self == .expired }

    /// The letter of the event's class in Redis' setting `notify-keyspace-events`.
    package var letter: Character {
        switch self {
        case .del, .expire, .persist, .renameFrom, .renameTo: "g"
        case .set, .setrange, .incrby, .incrbyfloat, .append: "$"
        case .lpush, .rpush, .lpop, .rpop, .linsert, .lset, .lrem, .ltrim: "l"
        case .sadd, .srem, .spop, .sinterstore, .sunionstore, .sdiffstore: "s"
        case .hset, .hincrby, .hincrbyfloat, .hdel: "h"
        case .zadd, .zincr, .zrem, .zremrangebyscore, .zremrangebyrank, .zremrangebylex, .zpopmin, .zpopmax,
            .zinterstore, .zunionstore:
            "z"
        case .expired: "x"
        }
    }
}
