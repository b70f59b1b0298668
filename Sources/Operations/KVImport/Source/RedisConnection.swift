import Glibc
import KVOperations
import KVRedis
import KVWire

/// A blocking connection to a Redis or Valkey server.
final class RedisConnection {
    private let socket: Socket
    private let output = OutputBuffer()
    private let input = OutputBuffer()
    /// How many bytes of `input` have been read.
    private var offset = 0

    init(_ socket: Socket) { self.socket = socket }

    /// Sends commands as a pipeline, and returns their replies. It waits while the server is loading its data.
    func ask(_ commands: [Command]) throws -> [Reply] {
        while true {
            try send(commands)
            let replies = try commands.map { _ in try receive() }
            guard replies.contains(where: { $0.error?.hasPrefix("LOADING") == true }) else { return replies }
            usleep(100_000)
        }
    }

    /// Sends one command, and throws if it fails.
    @discardableResult
    func require(_ command: Command) throws -> Reply {
        let reply = try ask([command])[0]
        if let error = reply.error { throw CommandFailure("\(String(decoding: command[0], as: UTF8.self)): \(error)") }
        return reply
    }

    func send(_ commands: [Command]) throws {
        defer { output.truncate(to: 0) }
        for command in commands { RedisKey.encode(command, to: output) }
        try socket.write(output.bytes)
    }

    func receive() throws -> Reply { try Reply(reading: nextElement) }

    private func nextElement() throws -> ReplyReader.Element {
        while true {
            var reader = ReplyReader(input.bytes.part(offset..<input.count))
            if let element = reader.next() {
                offset += reader.offset
                return element
            }
            if offset > 0 {
                memmove(input.base, input.base + offset, input.count - offset)
                input.truncate(to: input.count - offset)
                offset = 0
            }
            try socket.read(into: input)
        }
    }
}
