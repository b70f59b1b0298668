package import KVRedisCommands
import KVRedisKeys
package import KVWire
package import ShardKV

/// A key of a Redis database, for the commands that must read or write a large collection by Redis commands.
package struct RedisKey: Sendable {
    package typealias Command = [[UInt8]]

    package let partition: RedisPartition
    package let name: [UInt8]

    /// Returns nil unless the record holds a Redis key.
    package init?(record key: [UInt8]) {
        guard let partition = RedisPartition(ofRecord: key), key.starts(with: RecordSpace.key.prefix(in: partition))
        else { return nil }
        self.partition = partition
        name = Array(key.dropFirst(RecordSpace.key.prefix(in: partition).count))
    }

    /// The key of this name in an ordinary or a sharded database.
    package init(_ name: [UInt8], database: Int, isSharded: Bool) {
        self.name = name
        partition = RedisKeyspace(database: database, isSharded: isSharded).partition(of: name)
    }

    /// The key of the record that holds the value.
    package var record: [UInt8] { RecordSpace.key.prefix(in: partition) + name }

    package static func command(_ name: String, _ key: [UInt8], _ words: String...) -> Command {
        [Array(name.utf8), key] + words.map { Array($0.utf8) }
    }

    /// The commands that add a collection's items to a key, in order. Each has few enough items that its changes
    /// usually fit into one Run.
    package static func insertions(of collection: StoredCollection, at key: [UInt8], _ body: (Command) -> Void) {
        let name =
            switch collection.type {
            case .hash: "HSET"
            case .set: "SADD"
            case .list: "RPUSH"
            case .zset: "ZADD"
            case .string: preconditionFailure("a string is not a collection")
            }
        var words = command(name, key)
        var itemCount = 0
        var bytes = 0
        for item in collection.items {
            let itemBytes = item.name.count + item.value.count
            if itemCount == 256 || itemCount > 0 && bytes + itemBytes > 64 << 10 {
                body(exchange(&words, with: command(name, key)))
                itemCount = 0
                bytes = 0
            }
            if collection.type == .zset { words.append(Array(item.score.redisText.utf8)) }
            words.append(Array(item.name))
            if collection.type == .hash { words.append(Array(item.value)) }
            itemCount += 1
            bytes += itemBytes
        }
        body(words)
    }

    /// A command has the same encoding as a reply that is an array of bulk strings.
    package static func encode(_ command: Command, to output: OutputBuffer) {
        let writer = ReplyWriter(output, resp3: false)
        writer.array(command.count)
        for word in command { writer.bulk(word) }
    }

    /// Executes commands atomically in the key's partition.
    /// - Returns: the strings and numbers of all replies, without their nesting.
    package func run(
        _ commands: [Command],
        readOnly: Bool = false,
        by client: ShardKVClient,
        timeout: Duration
    ) async throws(CommandFailure) -> [[UInt8]] {
        try await run(commands, readOnly: readOnly) { request throws(ShardKVError) in
            try await client.write(request, timeout)
        }
    }

    /// - Parameter write: sends the request that holds the commands.
    package func run(
        _ commands: [Command],
        readOnly: Bool = false,
        write: (RunRequest) async throws(ShardKVError) -> MutationResponse
    ) async throws(CommandFailure) -> [[UInt8]] {
        let output = OutputBuffer()
        for command in commands { Self.encode(command, to: output) }
        var request = RunRequest(database: partition.database, commands: Array(output.bytes), readOnly: readOnly)
        request.partition = partition.number
        request.atomic = true
        let replies: [UInt8]
        do throws(ShardKVError) { replies = try await write(request).value } catch {
            throw CommandFailure(error)
        }
        var words = [[UInt8]]()
        var failure = String?.none
        replies.withUnsafeBytes { replies in
            var reader = ReplyReader(replies)
            while let element = reader.next() {
                switch element {
                case .bulk(let text), .status(let text): words.append(Array(text))
                case .integer(let number): words.append(Array("\(number)".utf8))
                case .error(let text): failure = failure ?? text.text
                default: break
                }
            }
        }
        guard let failure else { return words }
        var error = CommandFailure("key \(Quoting.excerpt(name)): \(failure)")
        error.isAboutKey = true
        throw error
    }
}
