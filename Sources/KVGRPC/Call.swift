internal import KVCore
internal import KVEventLoop
internal import KVWire

/// One call, which is one HTTP/2 stream: from its headers to its trailers. Owned by its connection.
final class Call {
    enum Ending {
        case ok
        case failed(RPCError)
    }

    /// Each message has this many bytes before it: whether it is compressed, and its length.
    static let prefixBytes = 5

    /// What a call costs beside its messages, here and in nghttp2.
    private static let ownBytes = 768

    let stream: Int32
    @exclusivity(unchecked) var endpoint: Endpoint?
    /// The size of the request's headers, as HTTP/2 counts it.
    @exclusivity(unchecked) var headerBytes = 0
    @exclusivity(unchecked) var isPost = false
    @exclusivity(unchecked) var isGRPC = false
    /// The headers name gzip as the compression of its messages.
    @exclusivity(unchecked) var isGzip = false
    /// Its caller waits until then, in milliseconds of the steady clock.
    @exclusivity(unchecked) var deadline: MonotonicTime
    /// The caller has named the deadline.
    @exclusivity(unchecked) var hasOwnDeadline = false
    /// Messages that arrived, with their prefixes.
    @exclusivity(unchecked) var input = ByteQueue()
    /// Messages that have yet to leave, with their prefixes.
    @exclusivity(unchecked) var output = ByteQueue()
    @exclusivity(unchecked) var isRequestComplete = false
    /// It is in its connection's list of calls to execute.
    @exclusivity(unchecked) var isReady = false
    /// How it ends, once that is known; nothing is added to the output then.
    @exclusivity(unchecked) var ending: Ending?
    @exclusivity(unchecked) var hasHeaders = false
    /// The session has sent all there was, and has to be told when there is more.
    @exclusivity(unchecked) var isWaitingForOutput = false
    /// It is told each change of the server's health.
    @exclusivity(unchecked) var isWatching = false
    /// Bytes were transferred since the last check for stalled calls.
    @exclusivity(unchecked) var hasMoved = true
    /// The call had bytes to receive or to send at that check.
    @exclusivity(unchecked) var wasMidway = false
    /// From its header `authorization`.
    @exclusivity(unchecked) var token: [UInt8]?

    init(stream: Int32, deadline: MonotonicTime) {
        self.stream = stream
        self.deadline = deadline
    }

    var heldBytes: Int { Self.ownBytes + input.capacity + output.capacity }

    /// What the prefix of the next message says of its length; nil = it is not there yet.
    var nextMessageBytes: Int? {
        guard input.count >= Self.prefixBytes else { return nil }
        return Int(UInt32(bigEndian: input.bytes.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
    }

    /// The next message, if it has arrived whole; it points into `input`.
    var nextMessage: UnsafeRawBufferPointer? {
        guard let count = nextMessageBytes, input.count - Self.prefixBytes >= count else { return nil }
        return UnsafeRawBufferPointer(rebasing: input.bytes[Self.prefixBytes..<Self.prefixBytes + count])
    }

    /// The one message of a request that has no other; nil = it has none, or several.
    var onlyMessage: UnsafeRawBufferPointer? {
        guard let message = nextMessage, message.count + Self.prefixBytes == input.count else { return nil }
        return message
    }

    var isNextMessageCompressed: Bool { input.bytes.first.map { $0 != 0 } ?? false }

    /// Appends received bytes. It allocates memory for the bytes that arrive, not for an announced length.
    func receive(_ bytes: UnsafeRawBufferPointer) {
        hasMoved = true
        let needed = input.count + bytes.count
        if needed > input.capacity, let announced = nextMessageBytes, announced > needed {
            input.reserve(max(needed, min(announced + Self.prefixBytes, 2 * needed)))
        }
        input.append(bytes)
    }

    /// Adds a message to the output.
    func respond(_ message: UnsafeRawBufferPointer) { Self.append(message, to: &output) }

    /// Puts another message in the place of the request.
    func replaceRequest(with message: UnsafeRawBufferPointer) {
        input.clear()
        Self.append(message, to: &input)
    }

    private static func append(_ message: UnsafeRawBufferPointer, to queue: inout ByteQueue) {
        var prefix = (UInt8(0), UInt32(message.count).bigEndian)
        queue.reserve(queue.count + prefixBytes + message.count)
        withUnsafeBytes(of: &prefix.0) { queue.append($0) }
        withUnsafeBytes(of: &prefix.1) { queue.append($0) }
        queue.append(message)
    }
}
