internal import KVWire

/// Small requests from several connections, one from each. They are answered together, so that the handler can prefetch
/// their records. The owner keeps their bytes in its read buffer.
///
/// The last request is answered first. Otherwise its client would send its next request too late for the next pass,
/// come last again in the pass after that, and wait for both.
struct CrossConnectionBatch: ~Copyable {
    struct Arrival {
        let connection: Connection.Pointer
        let bytes: UnsafeRawBufferPointer
    }

    private(set) var count = 0
    /// The memory that their bytes take, from its beginning on.
    private(set) var byteCount = 0
    private let arrivals = UnsafeMutablePointer<Arrival>.allocate(capacity: Self.capacity)
    private let frames = UnsafeMutablePointer<RequestFrame>.allocate(capacity: Self.capacity)

    /// Enough to hide the memory's latency, few enough that the first one hardly waits.
    private static let capacity = 16
    /// A larger request costs more than the memory latency that the batch hides.
    private static let longestBytes = 4096
    static let mostBytes = capacity * longestBytes

    deinit {
        arrivals.deallocate()
        frames.deallocate()
    }

    var isFull: Bool { count == Self.capacity }

    /// In the order in which they are answered.
    var requests: UnsafeBufferPointer<RequestFrame> { UnsafeBufferPointer(start: frames + first, count: count) }

    /// - Parameter index: of the request.
    subscript(index: Int) -> Arrival { arrivals[first + index] }

    /// A request of this connection is among them.
    func contains(_ connection: Connection.Pointer) -> Bool {
        (0..<count).contains { self[$0].connection == connection }
    }

    private var first: Int { Self.capacity - count }

    /// Takes `bytes`, which lie behind those of the others, if they are nothing but a small request. There must be
    /// room.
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
