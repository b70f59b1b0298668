internal import KVServerProtocol
internal import KVWire

/// Small requests from several connections, one from each. They are answered together, so that the handler can prefetch
/// their records. The owner keeps their bytes in its read buffer.
///
/// The last request is answered first. If it were answered last, its client's next request would miss the event loop's
/// next iteration and come last again in the one after, so that client would always wait for two iterations.
struct CrossConnectionBatch: ~Copyable {
    struct Arrival {
        let connection: Connection.Pointer
        let bytes: UnsafeRawBufferPointer
    }

    private(set) var count = 0
    /// How many bytes the requests occupy at the start of the read buffer.
    private(set) var byteCount = 0
    private let arrivals = UnsafeMutablePointer<Arrival>.allocate(capacity: Self.capacity)
    private let frames = UnsafeMutablePointer<RequestFrame>.allocate(capacity: Self.capacity)

    /// The most requests in a batch: enough to hide cache misses, and few enough that the first one hardly waits.
    private static let capacity = 16
    /// The size limit of a batched request. For larger ones, prefetching saves little compared with their other costs.
    private static let longestBytes = 4096
    static let mostBytes = capacity * longestBytes

    deinit {
        arrivals.deallocate()
        frames.deallocate()
    }

    var isFull: Bool { count == Self.capacity }

    /// The requests, in the order in which they are answered.
    var requests: UnsafeBufferPointer<RequestFrame> { UnsafeBufferPointer(start: frames + first, count: count) }

    /// The connection and the bytes of `requests[index]`.
    subscript(index: Int) -> Arrival { arrivals[first + index] }

    /// Whether the batch has a request of this connection.
    func contains(_ connection: Connection.Pointer) -> Bool {
        (0..<count).contains { self[$0].connection == connection }
    }

    private var first: Int { Self.capacity - count }

    /// Adds `bytes` if they are exactly one small request. They must follow the earlier requests in the read buffer,
    /// and the batch must not be full.
    mutating func take(_ bytes: UnsafeRawBufferPointer, of connection: Connection.Pointer) -> Bool {
        guard bytes.count <= Self.longestBytes, let frame = connection.pointee.protocolState.loneRequest(bytes) else {
            return false
        }
        count += 1
        (arrivals + first).initialize(to: Arrival(connection: connection, bytes: bytes))
        (frames + first).initialize(to: frame)
        byteCount += bytes.count
        return true
    }

    mutating func removeAll() {
        count = 0
        byteCount = 0
    }
}
