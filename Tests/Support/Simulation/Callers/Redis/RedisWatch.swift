/// What a connection's WATCH commands mean for its next EXEC, if no other caller writes their keys.
struct RedisWatch {
    private(set) var keys: [String] = []
    /// A WATCH was refused, so the keys may have changed unseen.
    private(set) var hasFailed = false
    private var hasChanged = false

    /// Call it for each WATCH and UNWATCH, and for each command that changes a watched key unless it replies 0.
    mutating func note(_ command: [String], _ reply: RedisReply) {
        switch command[0] {
        case "UNWATCH": self = RedisWatch()
        case "WATCH" where reply.isRefusal: hasFailed = true
        case "WATCH" where keys.isEmpty: keys = Array(command.dropFirst())
        case "WATCH": break
        default: if !keys.isEmpty, !reply.isRefusal, reply != .integer(0) { hasChanged = true }
        }
    }

    var aborts: Bool { hasFailed || hasChanged }

    func hasAbsentKey(in model: RedisModel) -> Bool { keys.contains { !model[$0].exists } }
}
