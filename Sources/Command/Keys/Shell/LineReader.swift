import Dispatch
import Glibc
import KVCore
import KVOperations

/// A source of the shell's input lines. Implementations read on their own dispatch queue, so that a blocking read does
/// not occupy one of the few threads that run the client.
protocol LineSource {
    /// Returns the next line, or nil at the end of the input.
    func next() async throws(CommandFailure) -> [UInt8]?
}

/// The lines of a file or a pipe at standard input.
final class LineReader: LineSource {
    private static let chunkBytes = 64 << 10

    private let queue = DispatchQueue(label: "shardkv.standard-input")
    private var splitter = LineSplitter()
    private var hasEnded = false

    func next() async throws(CommandFailure) -> [UInt8]? {
        while true {
            if let line = try splitter.next() { return line }
            if hasEnded { return try splitter.finish() }
            let chunk = try await withCheckedContinuation { continuation in
                queue.async { continuation.resume(returning: StandardStream.readChunk(maxBytes: Self.chunkBytes)) }
            }.get()
            if chunk.isEmpty { hasEnded = true }
            splitter.append(chunk)
        }
    }
}

extension StandardStream {
    /// A terminal silently cuts lines at this length, including the newline.
    private static let terminalLineBytes = 4096

    /// Blocks until standard input has bytes, and returns them. An empty result means the end of the input.
    static func readChunk(maxBytes: Int) -> Result<[UInt8], CommandFailure> {
        while true {
            var failure: Int32 = 0
            let chunk = [UInt8](unsafeUninitializedCapacity: maxBytes) { buffer, count in
                let result = read(StandardStream.input.rawValue, buffer.baseAddress, maxBytes)
                if result < 0 { failure = errno }
                count = max(0, result)
            }
            if failure == 0 {
                guard chunk.count >= terminalLineBytes, input.isTerminal else { return .success(chunk) }
                let limit = terminalLineBytes - 2
                return .failure(
                    CommandFailure(
                        "the line is too long for a terminal (limit \(limit) bytes); read it from a file: < FILE"
                    )
                )
            }
            if failure == EAGAIN {
                var descriptor = pollfd(fd: StandardStream.input.rawValue, events: Int16(POLLIN), revents: 0)
                poll(&descriptor, 1, -1)
            } else if failure != EINTR {
                return .failure(CommandFailure("cannot read standard input: \(String(cString: strerror(failure)))"))
            }
        }
    }

    /// All of standard input, up to the size of the largest request.
    static func readInput() throws(CommandFailure) -> [UInt8] {
        var bytes: [UInt8] = []
        while true {
            let chunk = try readChunk(maxBytes: 64 << 10).get()
            if chunk.isEmpty { return bytes }
            bytes += chunk
            guard bytes.count <= Limits.largestPayloadBytes else {
                throw CommandFailure("standard input is larger than \(Limits.largestPayloadBytes >> 20) MiB")
            }
        }
    }
}
