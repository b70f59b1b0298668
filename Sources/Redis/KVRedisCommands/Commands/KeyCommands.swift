internal import KVCore
import KVRedisKeys

/// How a command states an expiry.
enum TimeFormat {
    case seconds, milliseconds, unixSeconds, unixMilliseconds

    /// Parses an expiry option of SET or GETEX.
    init?(option: Bytes) {
        switch option {
        case "ex": self = .seconds
        case "px": self = .milliseconds
        case "exat": self = .unixSeconds
        case "pxat": self = .unixMilliseconds
        default: return nil
        }
    }

    private var unit: Int { self == .seconds || self == .unixSeconds ? 1000 : 1 }
    var isRelative: Bool { self == .seconds || self == .milliseconds }

    /// Converts an amount in this format to milliseconds since 1970, capped at the latest expiry that a record can
    /// have.
    func deadline(_ amount: Int, for call: Call) throws -> Int64 {
        guard case (let milliseconds, false) = amount.multipliedReportingOverflow(by: unit),
            case (let deadline, false) = milliseconds.addingReportingOverflow(isRelative ? call.now : 0)
        else { throw call.invalidExpiry }
        return min(Int64(deadline), Int64(TimeToLive.latest))
    }

    /// Converts a deadline to an amount in this format, rounded to the nearest unit.
    func amount(until deadline: Int64, now: Int) -> Int {
        let milliseconds = Int(deadline) - (isRelative ? now : 0)
        return milliseconds / unit + (milliseconds % unit >= 500 ? 1 : 0)
    }
}

/// The commands that work on values of every type.
enum KeyCommands {
    static func delete(_ call: Call) {
        var deleted = 0
        for key in call.arguments.dropFirst() where call.find(key) != nil {
            call.delete(key)
            deleted += 1
        }
        call.reply.integer(deleted)
    }

    static func exists(_ call: Call) { call.reply.integer(call.arguments.dropFirst().count { call.find($0) != nil }) }

    static func type(_ call: Call) {
        call.reply.status(call.find(call.key).map { "\(ValueType.split($0.value).type)" } ?? "none")
    }

    /// KEYVERSION, which only ShardKV has. The reply is a string, because Lua and JavaScript would round an integer.
    static func version(_ call: Call) {
        guard let record = call.find(call.key) else { return call.reply.null() }
        call.reply.bulk(String(record.version))
    }

    static func rename(_ call: Call, overwriting: Bool) throws {
        guard let record = call.find(call.key) else { throw CommandError.noSuchKey }
        if !overwriting, call.find(call[2]) != nil { return call.reply.integer(0) }
        if !call.key.equals(call[2]) {
            let large = try call.collection(ValueType.split(record.value).type, at: call.key, head: record)
            large?.pages.root.owner = Array(call[2])
            call.keyspace.set(call[2], in: .key, to: record.value, expiresAt: record.expiresAt)
            call.keyspace.delete(call.key, in: .key)
            call.note(.renameFrom)
            call.keyspace.note(.renameTo, of: call[2])
        }
        overwriting ? call.reply.ok() : call.reply.integer(1)
    }

    static func expire(_ call: Call, _ format: TimeFormat) throws {
        var nx = false
        var xx = false
        var gt = false
        var lt = false
        for index in 3..<call.count {
            switch call[index] {
            case "nx": nx = true
            case "xx": xx = true
            case "gt": gt = true
            case "lt": lt = true
            default: throw CommandError("ERR Unsupported option \(call.excerpt(index))")
            }
        }
        if nx, xx || gt || lt {
            throw CommandError("ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        if gt, lt { throw CommandError("ERR GT and LT options at the same time are not compatible") }
        let deadline = try format.deadline(call.integer(2), for: call)
        guard let old = call.find(call.key)?.expiresAt else { return call.reply.integer(0) }
        let isRefused = old == 0 ? xx || gt : nx || (gt && deadline <= old) || (lt && deadline >= old)
        if !isRefused { expireKey(of: call, at: deadline, allowsSlack: format.isRelative && !lt) }
        call.reply.integer(isRefused ? 0 : 1)
    }

    /// Sets the key's deadline, or deletes the key if that deadline has already passed.
    /// - Parameter allowsSlack: whether the command asks for a least life, and not for a point in time or a limit.
    static func expireKey(of call: Call, at deadline: Int64, allowsSlack: Bool) {
        if deadline <= call.now { return call.delete(call.key) }
        if allowsSlack {
            guard call.keyspace.renew(call.key, until: deadline) else { return }
        } else {
            call.keyspace.expire(call.key, in: .key, at: deadline)
        }
        call.note(.expire)
    }

    static func persistKey(of call: Call) {
        call.keyspace.expire(call.key, in: .key, at: 0)
        call.note(.persist)
    }

    static func persist(_ call: Call) {
        guard let record = call.find(call.key), record.expiresAt != 0 else { return call.reply.integer(0) }
        persistKey(of: call)
        call.reply.integer(1)
    }

    static func expiry(_ call: Call, _ format: TimeFormat) {
        guard let deadline = call.find(call.key)?.expiresAt else { return call.reply.integer(-2) }
        call.reply.integer(deadline == 0 ? -1 : format.amount(until: deadline, now: call.now))
    }

    /// The interpreter's part of WATCH. The session keeps the versions, and sends them with EXEC.
    static func versions(_ call: Call) {
        call.reply.array(call.count - 1)
        for key in call.arguments.dropFirst() {
            call.reply.integer(Int(truncatingIfNeeded: call.keyspace.watchedVersion(of: key)))
        }
    }
}
