internal import KVSharding

enum SetCommands {
    static func add(_ call: Call) throws {
        var set = try call.collection(.set)
        let oldCount = set.count
        for member in call.arguments.dropFirst(2) { try set.put(.init(name: member)) }
        if set.count > oldCount { try call.store(set) }
        call.reply.integer(set.count - oldCount)
    }

    static func members(_ call: Call) throws {
        let set = try call.collection(.set)
        call.reply.set(set.count)
        for item in set.items { call.reply.bulk(item.name) }
    }

    static func move(_ call: Call) throws {
        guard call.find(call.key) != nil else { return call.reply.integer(0) }
        var (source, destination) = (try call.collection(.set), try call.collection(.set, at: call[2]))
        guard let position = try source.position(of: call[3]) else { return call.reply.integer(0) }
        call.reply.integer(1)
        if call.key.equals(call[2]) { return }
        // Store the destination first. Only a growing set can exceed the size limit, and a command must not fail after
        // its first write.
        if try destination.position(of: call[3]) == nil {
            try destination.put(.init(name: call[3]))
            try call.store(destination)
        }
        source.remove(at: [position])
        try call.store(source)
    }

    static func pop(_ call: Call) throws {
        let count = try call.popCount()
        var set = try call.collection(.set)
        // A seeded generator makes no system call, and a simulation can replay it.
        var generator = SeededRandom(seed: call.keyspace.version ^ UInt64(truncatingIfNeeded: call.now << 20))
        let positions = set.items.indices.shuffled(using: &generator).prefix(count ?? 1)
        if count != nil { call.reply.set(positions.count) } else if set.isEmpty { call.reply.null() }
        for position in positions { call.reply.bulk(set.items[position].name) }
        if set.remove(at: positions) > 0 { try call.store(set) }
    }
}
