package import KVCore

/// One request as it came off the wire. `payload` points into the connection's input and holds for the call.
public struct RequestFrame {
    package var method: Method
    /// Its caller knows no shards and no views, so the node finds the shard's replicas and waits through failovers.
    package var isRouted = false
    package var requestID: UInt32
    /// How long the caller waits, in milliseconds; 0 = it did not say.
    package var timeoutMilliseconds: UInt32
    // With these two it takes 32 bytes, so that a whole batch fits on the stack.
    @usableFromInline let payloadCount: UInt32
    @usableFromInline let payloadStart: UnsafeRawPointer?
    /// The connection's number, for an answer that comes later.
    package var connection: UInt64

    /// The encoded request.
    @inlinable @inline(__always)
    public var payload: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: payloadStart, count: Int(payloadCount)) }

    package init(
        method: Method,
        requestID: UInt32,
        timeoutMilliseconds: UInt32,
        payload: UnsafeRawBufferPointer,
        connection: UInt64 = 0
    ) {
        self.method = method
        self.requestID = requestID
        self.timeoutMilliseconds = timeoutMilliseconds
        payloadCount = UInt32(payload.count)
        payloadStart = payload.baseAddress
        self.connection = connection
    }

    init(_ header: FrameHeader, payload: UnsafeRawBufferPointer, connection: UInt64) {
        self.init(
            method: Method(rawValue: header.code),
            requestID: header.requestID,
            timeoutMilliseconds: header.auxiliary,
            payload: payload,
            connection: connection
        )
        isRouted = header.flags & FrameFlags.routed != 0
    }

    /// Whether the request has a timeout of at most this value. A Store and a proof of identity are never shed,
    /// because the later requests of their connection need them.
    package func hasTimeoutNoLonger(than limitMilliseconds: UInt32) -> Bool {
        // Without a timeout it is 0: such a caller waits for ever.
        timeoutMilliseconds &- 1 < limitMilliseconds && method != .store && method != .authenticate
            && method != .introduce
    }
}

/// An answer that was not ready when its request's batch was over.
package struct LateAnswer: Sendable {
    /// The number of the request's connection, which may have ended meanwhile.
    package var connection: UInt64
    /// One whole RESPONSE.
    package var frames: [UInt8]

    package init(connection: UInt64, frames: [UInt8]) {
        self.connection = connection
        self.frames = frames
    }
}

/// Takes late answers to the connections of one handler, from any thread.
package protocol LateAnswers: Sendable {
    func send(_ answer: LateAnswer)

    /// Makes the handler's loop run a pass.
    func wake()

    /// Sends one whole RESPONSE without a lock or a wake-up. Only the loop's own thread calls it, inside `endPass`.
    /// All frames of a pass for one connection leave in one write.
    func sendFromLoop(_ frame: UnsafeRawBufferPointer, to connection: UInt64)
}

extension LateAnswers {
    package func sendFromLoop(_ frame: UnsafeRawBufferPointer, to connection: UInt64) {
        send(LateAnswer(connection: connection, frames: Array(frame)))
    }
}

/// The service behind a connection. It answers batches of requests on the thread that read them, or later through
/// `LateAnswers`. One handler belongs to one thread.
package protocol RequestHandler: AnyObject, SendableMetatype {
    /// Begins a pass of the loop. The requests that follow were all waiting at the same time.
    func beginPass()

    /// The next requests have waited unusually long, up to this time, because the loop had other work.
    func loopWasBusy(milliseconds: UInt64)

    /// The loop has handled all events of this pass, and all answers of other nodes. It now writes the late answers
    /// and the requests to other nodes, and then waits.
    /// - Returns: in how many milliseconds at the latest the handler wants the next pass; 0 = at once.
    func endPass(now: MonotonicTime) -> Int

    /// Answers `requests` in order, each with one RESPONSE frame appended to `output` unless its answer comes later,
    /// and returns how many: at least one; fewer than all when `output` holds `outputLimit` bytes or more, or the
    /// handler's own memory is full.
    /// - Parameter now: milliseconds since 1970.
    func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int

    /// How many requests it has taken whose answers come through `LateAnswers`, in all.
    var lateCount: Int { get }

    /// The stored bytes that the late answers of the last batch hold or wait for. They count as output does,
    /// because a small request may stand for a large value.
    var lateBytes: Int { get }

    /// Begins to answer a request that may take long. The payload holds for the call.
    /// - Returns: what writes the RESPONSE; nil = it is in `output`, or `lateCount` has risen and it comes late.
    func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any LongAnswer)?

    /// Answers `requests` in order, each of which came alone on a connection of its own. `answered` is called behind
    /// each with its index and its `lateBytes`, and takes its RESPONSE frame out of `output`.
    func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    )

    /// What a new connection is told.
    func hello(connection: UInt64, now: MonotonicTime) -> Hello

    /// A connection begins.
    /// - Parameter host: the numeric address of its other side.
    func accepted(connection: UInt64, from host: String)
    /// The other side of a connection has proved a certificate with these DNS names.
    func identified(connection: UInt64, names: [String])
    /// Another server, or an operator, has proved on this connection that it belongs to the cluster.
    func isMember(connection: UInt64) -> Bool
    /// The server wants a token or a certificate, and this connection has shown none that counts.
    func isAnonymous(connection: UInt64) -> Bool
    /// Changes when a connection may have become anonymous again.
    var accessRevision: UInt64 { get }
    /// For ports whose calls each bring their own token. Nil = the server wants none.
    var authenticator: (any Authenticator)? { get }

    /// The caller has given up a request. A Watch or a Lock that waits is answered at once.
    func cancel(_ requestID: UInt32, of connection: UInt64)
    /// The client has closed its side of a connection, and answers are still due. None of them waits any longer.
    func stoppedSending(connection: UInt64)
    /// The server sends its clients away. From now on, no Watch and no Lock waits.
    func beginDraining()

    /// A connection is gone, and its number is not used again.
    func ended(connection: UInt64)

    /// Does one short slice (well under a millisecond) of the thread's background work; returns in how many
    /// milliseconds it wants to be called again (0 = as soon as the thread has nothing else to do, or a millisecond
    /// passed).
    func maintain(now: MonotonicTime) -> Int
}

/// An answer that is written in steps of a fraction of a millisecond. Between two steps its thread serves others.
package protocol LongAnswer: AnyObject {
    /// Appends a part of the RESPONSE to `output`, which holds the earlier ones. True = that was the last part.
    /// If `output` is empty then, `lateCount` has risen and the answer comes late.
    func step(now: MonotonicTime, output: OutputBuffer) -> Bool
}

extension RequestHandler {
    package var lateCount: Int { 0 }
    package var lateBytes: Int { 0 }
    package func beginPass() {}
    package func endPass(now: MonotonicTime) -> Int { .max }
    package func accepted(connection: UInt64, from host: String) {}
    package func loopWasBusy(milliseconds: UInt64) {}
    package func identified(connection: UInt64, names: [String]) {}
    package func isMember(connection: UInt64) -> Bool { false }
    package func isAnonymous(connection: UInt64) -> Bool { false }
    package var accessRevision: UInt64 { 0 }
    package var authenticator: (any Authenticator)? { nil }
    package func cancel(_ requestID: UInt32, of connection: UInt64) {}
    package func stoppedSending(connection: UInt64) {}
    package func beginDraining() {}
    package func ended(connection: UInt64) {}

    package func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any LongAnswer)? {
        _ = withUnsafePointer(to: request) {
            handle(UnsafeBufferPointer(start: $0, count: 1), now: now, outputLimit: .max, output: output)
        }
        return nil
    }

    package func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    ) {
        for index in requests.indices {
            let request = UnsafeBufferPointer(rebasing: requests[index...index])
            _ = handle(request, now: now, outputLimit: .max, output: output)
            answered(index, lateBytes)
        }
    }
}

/// One request to a named node, as the cluster's own parts meet the transport.
package protocol RequestSender: Sendable {
    /// Sends `request` and waits for the answer, for `timeoutMilliseconds` at the most (then: DEADLINE_EXCEEDED).
    /// Throws UNAVAILABLE when the node can't be reached, or the connection ends before the answer.
    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32
    ) async throws(RPCError) -> Request.Response

    /// `send` without a task that waits. `completion` is called once, on any thread, perhaps before this returns.
    /// - Returns: what cancels the request; it does nothing once the request has ended.
    func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void
}

extension RequestSender {
    package func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        startInTask(request, to: node, timeoutMilliseconds: timeoutMilliseconds, completion)
    }

    /// `start` by a task that waits all the same.
    package func startInTask<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let task = Task {
            do throws(RPCError) {
                completion(.success(try await send(request, to: node, timeoutMilliseconds: timeoutMilliseconds)))
            } catch { completion(.failure(error)) }
        }
        return { task.cancel() }
    }
}
