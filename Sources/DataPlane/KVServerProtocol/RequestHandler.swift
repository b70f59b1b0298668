package import KVCore
package import KVWire

/// One request as it came off the wire. Its content points into the connection's input, and is valid only during the
/// handler's call.
public struct RequestFrame {
    package var method: Method
    /// Whether the caller leaves routing to the node, which then finds the shard's replicas and retries through
    /// failovers.
    package var isRouted: Bool
    package var requestID: UInt32
    package let content: RequestContent
    /// The call that the request is made for.
    package var call: ClientCall

    /// The encoded request.
    package var payload: UnsafeRawBufferPointer { content.payload }
    /// How long the caller will wait, in milliseconds, or 0 if it set no timeout.
    package var timeoutMilliseconds: UInt32 { call.timeoutMilliseconds }
    /// The connection's number, by which a deferred response is addressed.
    package var connection: UInt64 { call.connection }

    package init(method: Method, requestID: UInt32, payload: UnsafeRawBufferPointer, call: ClientCall, isRouted: Bool) {
        self.method = method
        self.requestID = requestID
        content = RequestContent(payload)
        self.call = call
        self.isRouted = isRouted
    }

    package init(_ run: LocalRun, requestID: UInt32, call: ClientCall) {
        method = .run
        self.requestID = requestID
        content = RequestContent(run)
        self.call = call
        isRouted = true
    }
}

/// A deferred response: one that was not ready when the handler returned from its request's batch.
package struct DeferredResponse: Sendable {
    /// The number of the request's connection, which may have ended meanwhile.
    package var connection: UInt64
    /// One whole RESPONSE.
    package var frames: [UInt8]

    package init(connection: UInt64, frames: [UInt8]) {
        self.connection = connection
        self.frames = frames
    }
}

/// Delivers deferred responses to the connections of one handler. Any thread may call `send` and `wake`.
package protocol DeferredResponseSink: Sendable {
    func send(_ answer: DeferredResponse)

    /// Wakes the handler's event loop, so that it runs a pass (one iteration).
    func wake()

    /// Sends one whole RESPONSE without a lock or a wake-up. Only the loop's own thread calls it, inside `endPass`. All
    /// frames of a pass for one connection are sent in one write.
    func sendFromLoop(_ frame: UnsafeRawBufferPointer, to connection: UInt64)

    /// Whether the caller runs on the handler's event loop. Only assertions use it.
    var isCurrent: Bool { get }
}

extension DeferredResponseSink {
    /// A loop without a thread of its own, as in the simulation, runs wherever it is called.
    package var isCurrent: Bool { true }

    package func sendFromLoop(_ frame: UnsafeRawBufferPointer, to connection: UInt64) {
        send(DeferredResponse(connection: connection, frames: Array(frame)))
    }
}

/// The service behind a connection. It answers batches of requests on the thread that read them, or later through
/// `DeferredResponseSink`. One handler belongs to one thread.
package protocol RequestHandler: AnyObject, SendableMetatype {
    /// Called at the start of each pass (iteration) of the event loop. The requests that follow were all waiting at the
    /// same time.
    func beginPass(now: MonotonicTime)

    /// Counts the calls that end in this handler's loop.
    var meter: CallMeter { get }

    /// Called with samples of the loop's time, just after the turn of the connection that has used it.
    func charge(nanoseconds: UInt64, to connection: UInt64)

    /// When the replicas of a shard last changed. Requests that waited before then may have waited for a failover,
    /// which is no overload.
    var lastViewChange: StopwatchTime { get }

    /// When the last stall ended that was long enough for the node to be dropped, or zero if there was none.
    var lastStallEnd: MonotonicTime { get }

    /// Called when the loop has handled all events of a pass, including responses from other nodes. Afterwards the loop
    /// writes the deferred responses and the requests to other nodes, and waits for new events.
    /// - Returns: the longest time that the loop may sleep before its next pass, in milliseconds.
    func endPass(now: MonotonicTime) -> Int

    /// Handles `requests` in order, and appends a RESPONSE frame to `output` for each one that is not answered later.
    /// - Returns: the number of requests handled, at least one. The handler stops early when `output` reaches
    ///   `outputLimit` bytes, or when its own memory is full.
    func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int

    /// The total number of requests so far whose responses were deferred to `DeferredResponseSink`.
    var lateCount: Int { get }

    /// The size of the stored values that the last batch's deferred responses hold or wait for. It counts against the
    /// output limit, because a small request may return a large value.
    var lateBytes: Int { get }

    /// Starts to answer a request that may take long. The payload is valid only during this call.
    /// - Returns: an object that writes the response in steps. It is nil if the response is already in `output`, or was
    ///   deferred, in which case `lateCount` has risen.
    func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any IncrementalResponse)?

    /// Answers `requests` in order, each of which is the only request from its connection. `answered` is called after
    /// each request with its index and its `lateBytes`, and must remove its RESPONSE frame from `output`.
    func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    )

    /// Returns the HELLO message for a new connection.
    func hello(connection: UInt64, now: MonotonicTime) -> Hello

    /// Called when a connection is accepted.
    /// - Parameter host: the numeric address of the peer.
    /// - Parameter ageMilliseconds: how long ago the kernel has established it.
    /// - Parameter probe: nil if the connection has no socket.
    func accepted(connection: UInt64, from host: String, ageMilliseconds: UInt64, probe: (any ConnectionProbe)?)
    /// Called when a read has left bytes in the connection's socket.
    func hasBacklog(connection: UInt64)
    /// Called when a connection's peer has presented a valid certificate with these DNS names.
    func identified(connection: UInt64, names: [String])
    /// Whether another server, or an operator, has proved on this connection that it belongs to the cluster.
    func isMember(connection: UInt64) -> Bool
    /// Whether the server requires a token or a certificate, and this connection has not presented a valid one.
    func isAnonymous(connection: UInt64) -> Bool
    /// On whose account the connection's requests are served, by the credentials that it has presented last. Nil if
    /// those are not valid.
    func account(of connection: UInt64) -> SchedulingAccount?
    /// A number that changes whenever the account of any connection may have, or nil if the handler has none.
    var accountRevision: UInt64? { get }
    /// A number that changes whenever credentials may have been revoked, so that connections must be checked again.
    var accessRevision: UInt64 { get }
    /// Whether the clients' turns must wait, because their credentials may have been revoked during a stall.
    func holdsClientsBack() -> Bool
    /// The authenticator for ports whose calls each carry a token, or nil if the server requires no authentication.
    var authenticator: (any Authenticator)? { get }

    /// Called when a client cancels a request. A waiting Watch or Lock is answered at once.
    func cancel(_ requestID: UInt32, of connection: UInt64)
    /// Called when a client half-closes its connection with responses outstanding. Its Watches and Locks stop waiting.
    func stoppedSending(connection: UInt64)
    /// Called when the server starts draining before a shutdown. From then on, no Watch or Lock waits.
    func beginDraining()

    /// Called when a connection has closed. Its number is never reused.
    func ended(connection: UInt64)

    /// Does one slice of the thread's background work, lasting well under a millisecond.
    /// - Returns: the delay until the next call, in milliseconds. With 0, the next call comes as soon as the thread is
    ///   idle, or after one millisecond.
    func maintain(now: MonotonicTime) -> Int
}

/// An answer that is written in steps of a fraction of a millisecond. Between steps, its thread serves other requests.
package protocol IncrementalResponse: AnyObject {
    /// Appends the next part of the response to `output`, and returns true after the last part. If `output` is empty at
    /// that point, the response was deferred and `lateCount` has risen.
    func step(now: MonotonicTime, output: OutputBuffer) -> Bool
}

extension RequestHandler {
    package var lateCount: Int { 0 }
    package var lateBytes: Int { 0 }
    package func beginPass(now: MonotonicTime) {}
    package func endPass(now: MonotonicTime) -> Int { .max }
    package func accepted(connection: UInt64, from host: String, ageMilliseconds: UInt64, probe: (any ConnectionProbe)?)
    {}
    package func hasBacklog(connection: UInt64) {}
    package func charge(nanoseconds: UInt64, to connection: UInt64) {}
    package var lastViewChange: StopwatchTime { .zero }
    package var lastStallEnd: MonotonicTime { .zero }
    package func identified(connection: UInt64, names: [String]) {}
    package func isMember(connection: UInt64) -> Bool { false }
    package func isAnonymous(connection: UInt64) -> Bool { false }
    package func account(of connection: UInt64) -> SchedulingAccount? { .caller(.unrestricted) }
    package var accountRevision: UInt64? { nil }
    package var accessRevision: UInt64 { 0 }
    package func holdsClientsBack() -> Bool { false }
    package var authenticator: (any Authenticator)? { nil }
    package func cancel(_ requestID: UInt32, of connection: UInt64) {}
    package func stoppedSending(connection: UInt64) {}
    package func beginDraining() {}
    package func ended(connection: UInt64) {}

    package func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any IncrementalResponse)?
    {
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
