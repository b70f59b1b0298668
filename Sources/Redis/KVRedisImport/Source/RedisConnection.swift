import Glibc
import KVOperations
import KVRedisCommands
import KVWire

/// A blocking connection to a Redis or Valkey server.
final class RedisConnection {
    private let socket: Socket
    private let output = OutputBuffer()
    private let input = OutputBuffer()
    /// How many bytes of `input` have been read.
    private var offset = 0

    init(_ socket: Socket) { self.socket = socket }

    /// Sends commands as a pipeline, and returns their replies.
    func ask(_ commands: [Command]) throws -> [Reply] {
        try send(commands)
        return try commands.map { _ in try receive() }
    }

    private func send(_ commands: [Command]) throws {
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
