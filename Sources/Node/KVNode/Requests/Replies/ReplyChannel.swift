import KVCore
import KVServing
import KVShard
import KVWire

/// A request that is being answered.
struct Exchange {
    let request: UnsafePointer<NodeRequest>
    /// The time of the event loop's current pass.
    let now: MonotonicTime
    fileprivate let output: Unmanaged<OutputBuffer>

    init(request: UnsafePointer<NodeRequest>, now: MonotonicTime, output: OutputBuffer) {
        self.request = request
        self.now = now
        self.output = .passUnretained(output)
    }

    var id: UInt32 { request.pointee.requestID }
}

/// The means to send any bytes to the connections of one event loop, at once or later.
///
/// Services never get it. `NodeHandler` shares it only with `CommitGate` and `Responder`, which keep it private.
final class ReplyChannel {
    let frames = ResponseFrames()
    /// Delivers the responses that were not ready by the end of their batch.
    let answers: any LateAnswers
    let meter: RequestMeter
    /// The number of requests so far whose answer was deferred.
    @exclusivity(unchecked) var lateCount = 0
    /// The expected size of the current batch's deferred answers. It counts as their connection's memory.
    @exclusivity(unchecked) var lateBytes = 0
    /// When the current batch started, or `.zero` if its latency is not sampled.
    @exclusivity(unchecked) var batchStart = StopwatchTime.zero

    init(answers: any LateAnswers, meter: RequestMeter) {
        self.answers = answers
        self.meter = meter
    }

    @inline(__always)
    func beginBatch() {
        batchStart = meter.beginBatch()
        lateBytes = 0
    }

    /// The buffer that takes the response, unless that is deferred.
    @inline(__always)
    func output(of exchange: Exchange) -> OutputBuffer { exchange.output.takeUnretainedValue() }

    @inline(__always)
    func reply(to exchange: Exchange) -> Reply {
        Reply(frames: .passUnretained(frames), output: exchange.output, requestID: exchange.id)
    }

    /// Defers the answer to a request, and returns where to send it. Call it at most once for each request.
    func address(of request: NodeRequest) -> ReplyAddress {
        lateCount += 1
        var address = ReplyAddress(answers: answers, connection: request.connection, requestID: request.requestID)
        address.observer = (meter, request.method, batchStart)
        return address
    }
}
