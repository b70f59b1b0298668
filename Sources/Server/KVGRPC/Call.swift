internal import KVCore
internal import KVEventLoop
internal import KVServerProtocol
internal import KVWire

/// One call, which is one HTTP/2 stream: from its headers to its trailers. Owned by its connection.
final class Call {
    enum Ending {
        case ok
        case failed(RPCError)
    }

    /// The size of the prefix of each gRPC message: a compression flag and a 4-byte length.
    static let prefixBytes = 5

    /// The memory overhead of a call, here and in nghttp2, excluding its messages.
    private static let ownBytes = 768

    let stream: Int32
    var endpoint: Endpoint?
    /// The size of the request's headers, as HTTP/2 counts it.
    var headerBytes = 0
    var isPost = false
    var isGRPC = false
    /// Whether the request's `grpc-encoding` header is `gzip`.
    var isGzip = false
    /// Its age, timeout and outcome.
    var life: ClientCall
    /// Whether the client set the deadline with a `grpc-timeout` header.
    var hasOwnDeadline = false
    /// Messages that arrived, with their prefixes.
    var input = ByteQueue()
    /// Messages that have not been sent yet, with their prefixes.
    var output = ByteQueue()
    var isRequestComplete = false
    /// Whether the call is in its connection's queue of calls to execute.
    var isReady = false
    /// The call's final status, once it is known. No output is added after that.
    var ending: Ending?
    var hasHeaders = false
    /// Whether nghttp2 has sent all output so far, and must be resumed when there is more.
    var isWaitingForOutput = false
    /// Whether the call is notified of each change of the server's health.
    var isWatching = false
    /// Whether bytes were transferred since the last check for stalled calls.
    var hasMoved = true
    /// Whether the call had bytes to receive or to send at the last check for stalled calls.
    var wasMidway = false
    /// The bearer token from the `authorization` header.
    var token: [UInt8]?

    init(stream: Int32, life: ClientCall) {
        self.stream = stream
        self.life = life
    }

    /// Whether the caller's timeout has passed, give or take the time for which the call was on its way.
    func hasTimedOut(now: StopwatchTime) -> Bool {
        hasOwnDeadline && 10 * life.waitedMilliseconds(now: now) >= 9 * UInt64(life.timeoutMilliseconds)
    }

    var heldBytes: Int { Self.ownBytes + input.capacity + output.capacity }

    /// The length of the next message according to its prefix, or nil if the prefix has not arrived yet.
    var nextMessageBytes: Int? {
        guard input.count >= Self.prefixBytes else { return nil }
        return Int(UInt32(bigEndian: input.bytes.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
    }

    /// The next message, if it has arrived whole; it points into `input`.
    var nextMessage: UnsafeRawBufferPointer? {
        guard let count = nextMessageBytes, input.count - Self.prefixBytes >= count else { return nil }
        return UnsafeRawBufferPointer(rebasing: input.bytes[Self.prefixBytes..<Self.prefixBytes + count])
    }

    /// The request's message, or nil unless the input is exactly one complete message.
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

    /// Replaces the request's message.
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
