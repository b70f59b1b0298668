import KVRedisKeys
internal import KVShardMap

enum SetCommands {
    static func add(_ call: Call) throws {
        var set = try call.collection(.set)
        let oldCount = set.count
        for member in call.arguments.dropFirst(2) {
            // Leave the pages of a large set alone if it has the member, because the head will not be stored.
            if try set.large?.item(named: member) == nil { try set.put(.init(name: member)) }
        }
        if set.count > oldCount { try call.store(set, after: .sadd) }
        call.reply.integer(set.count - oldCount)
    }

    static func members(_ call: Call) throws {
        let set = try call.collection(.set)
        call.reply.set(set.count)
        try call.list(set) { call.reply.bulk($0.name) }
    }

    static func move(_ call: Call) throws {
        guard call.find(call.key) != nil else { return call.reply.integer(0) }
        var source = try call.collection(.set)
        var destination = try call.collection(.set, at: call[2])
        guard let rank = try source.rank(of: call[3]) else { return call.reply.integer(0) }
        call.reply.integer(1)
        if call.key.equals(call[2]) { return }
        try source.remove(rank..<rank + 1)
        // Store the destination first. Only a growing set can exceed a limit, and a command must not fail after its
        // first write.
        let isNew = try destination.rank(of: call[3]) == nil
        if isNew {
            try destination.put(.init(name: call[3]))
            try call.store(destination)
        }
        try call.store(source, after: .srem)
        if isNew { call.keyspace.note(.sadd, of: call[2]) }
    }

    static func pop(_ call: Call) throws {
        let count = try call.popCount()
        var set = try call.collection(.set)
        var remaining = min(count ?? 1, set.count)
        if count != nil { call.reply.set(remaining) } else if set.isEmpty { call.reply.null() }
        if remaining == 0 { return }
        // A seeded generator makes no system call, and a simulation can replay it.
        var generator = SeededRandom(
            seed: call.keyspace.version ^ UInt64(truncatingIfNeeded: call.now << 20 + set.count)
        )
        // A large set is ordered by hashes, so neighbors are a random sample too, and taking them changes few pages.
        let runLength = set.large == nil ? 1 : (remaining + 63) / 64
        while remaining > 0 {
            let start = Int.random(in: 0..<set.count, using: &generator)
            let length = min(runLength, remaining)
            let end = min(start + length, set.count)
            for range in [start..<end, 0..<start + length - end] {
                try call.list(set, range) { call.reply.bulk($0.name) }
                try set.remove(range)
            }
            remaining -= length
        }
        try call.store(set, after: .spop)
    }
}
