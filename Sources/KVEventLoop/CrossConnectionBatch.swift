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

extension ServerLoop {
    /// Reads behind the rest of the last read, in the loop's buffer.
    mutating func read(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let buffer = readBuffer
        let rest = connection.pointee.input.count
        if rest > 0 { buffer.copyMemory(from: connection.pointee.input.bytes) }
        let room = UnsafeMutableRawBufferPointer(rebasing: buffer[rest...])
        guard let arrived = receive(connection, into: room, handler: handler) else { return }
        let bytes = UnsafeRawBufferPointer(start: buffer.baseAddress, count: rest + arrived)
        if crossConnectionBatch.take(bytes, of: connection) {
            if crossConnectionBatch.isFull { answerCrossConnectionBatch(handler: handler) }
        } else {
            answerRead(bytes, of: connection, handler: handler)
        }
    }

    mutating func answerCrossConnectionBatch(handler: some RequestHandler) {
        guard crossConnectionBatch.count > 0 else { return }
        defer { crossConnectionBatch.removeAll() }
        // Read after the last request arrived, so it is valid for all of them.
        let now = clock.now
        let shedLimit = refusedTimeout(readAt: eventsCameAt, now: now)
        if shedLimit > 0 && crossConnectionBatch.requests.contains(where: { $0.hasTimeoutNoLonger(than: shedLimit) }) {
            for index in 0..<crossConnectionBatch.count {
                let arrival = crossConnectionBatch[index]
                answerRead(arrival.bytes, of: arrival.connection, handler: handler)
            }
            return
        }
        // Avoids a retain and release, which the compiler adds around a closure that may change the loop.
        Unmanaged.passUnretained(output)._withUnsafeGuaranteedRef { output in
            handler.handleEach(crossConnectionBatch.requests, now: now, output: output) { index, lateBytes in
                let connection = crossConnectionBatch[index].connection
                if !connection.pointee.input.isEmpty { connection.pointee.input.clear() }
                if output.count == 0 {
                    connection.pointee.protocolState.owedCount += 1
                    owe(connection, answers: 1, to: crossConnectionBatch[index].bytes, lateBytes: lateBytes, handler)
                    return finish(connection)
                }
                finish(connection)
            }
        }
    }

    /// Answers what the loop's buffer holds, and keeps the rest.
    private mutating func answerRead(
        _ bytes: UnsafeRawBufferPointer,
        of connection: Connection.Pointer,
        handler: some RequestHandler
    ) {
        let progress = answer(bytes, of: connection, requestLimit: configuration.maxRequestsPerTurn, handler: handler)
        if progress.consumed < bytes.count {
            connection.pointee.input.replace(with: UnsafeRawBufferPointer(rebasing: bytes[progress.consumed...]))
            if progress.consumed > 0 { beginFrame(connection) }
        } else if !connection.pointee.input.isEmpty {
            connection.pointee.input.clear()
        }
        finish(connection, progress)
    }
}
