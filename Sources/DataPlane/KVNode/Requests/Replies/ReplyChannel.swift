import KVCore
import KVReplica
import KVServerProtocol
import KVWire

/// A request that is being answered.
struct ActiveRequest {
    let request: UnsafeMutablePointer<NodeRequest>
    /// The time of the event loop's current pass.
    let now: MonotonicTime
    fileprivate let output: Unmanaged<OutputBuffer>

    init(request: UnsafeMutablePointer<NodeRequest>, now: MonotonicTime, output: OutputBuffer) {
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
    let sink: any DeferredResponseSink
    let meter: CallMeter
    private let sharedMeter: CallMeter
    /// The number of requests so far whose answer was deferred.
    var lateCount = 0
    /// The expected size of the current batch's deferred answers. It counts as their connection's memory.
    var lateBytes = 0

    init(sink: any DeferredResponseSink, meter: CallMeter, sharedMeter: CallMeter) {
        self.sink = sink
        self.meter = meter
        self.sharedMeter = sharedMeter
    }

    /// Counts a native call if its response begins at `start` of the output. A deferred one is counted when it is sent.
    @inline(__always)
    func endCall(_ active: ActiveRequest, from start: Int, now: @autoclosure () -> StopwatchTime) {
        let output = output(of: active)
        guard output.count > start, case .native = active.request.pointee.call.port else { return }
        meter.endIfNative(active.request.pointee.call, frame: output.base + start, now: now())
    }

    /// The buffer that takes the response, unless that is deferred.
    @inline(__always)
    func output(of active: ActiveRequest) -> OutputBuffer { active.output.takeUnretainedValue() }

    @inline(__always)
    func writer(to active: ActiveRequest) -> ResponseWriter {
        ResponseWriter(
            frames: .passUnretained(frames),
            output: active.output,
            requestID: active.id,
            isForLocalRun: active.request.pointee.content.localRun != nil
        )
    }

    /// Defers the answer to a request, and returns where to send it. Call it at most once for each request.
    func address(of request: NodeRequest) -> ReplyAddress {
        lateCount += 1
        return address(of: request.call, requestID: request.requestID)
    }

    /// Where to send an answer that was deferred before.
    func address(of call: ClientCall, requestID: UInt32) -> ReplyAddress {
        ReplyAddress(answers: sink, call: call, requestID: requestID, meter: sharedMeter)
    }
}
