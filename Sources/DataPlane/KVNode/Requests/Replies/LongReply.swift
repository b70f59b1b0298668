import KVCore
import KVReplica
import KVServerProtocol
import KVWire

/// Produces a response in steps of a fraction of a millisecond. Between them, the event loop serves other requests.
protocol SteppedResponse<Response>: AnyObject {
    associatedtype Response: Message

    /// Appends the next parts, and returns true after the last one. An error replaces the whole response.
    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<Response>) throws(RPCError) -> Bool
}

/// A stepped response with records of a shard.
protocol ShardPage: SteppedResponse {
    /// What the complete page must wait for.
    var dependency: Dependency { get }
}

/// A response under construction. Protobuf merges concatenated messages, so its parts are simply appended.
struct ResponseParts<Response: Message>: ~Copyable {
    fileprivate let output: OutputBuffer
    /// Where the response's frame begins in `output`.
    fileprivate let start: Int

    /// The size of the frame so far.
    var byteCount: Int { output.count - start }

    func append(_ part: Response) { part.append(to: output) }

    func removeAll() { truncate(to: FrameHeader.byteCount) }

    /// Removes the parts that were appended since the frame had this `byteCount`.
    func truncate(to byteCount: Int) { output.truncate(to: start + byteCount) }
}

extension ResponseParts where Response == ScanResponse {
    func append(_ item: BorrowedScanItem) { item.append(to: output) }
}

/// Runs a `SteppedResponse`, and frames it.
final class LongReply: IncrementalResponse {
    /// Is called once the frame that begins at `start` of the request's output is complete.
    typealias Completion = (ActiveRequest, _ start: Int) -> Void

    private let source: any SteppedResponse
    /// The request, without its payload.
    private let request: NodeRequest
    private let channel: ReplyChannel
    private let completion: Completion
    private var start: Int?

    init(
        _ source: any SteppedResponse,
        to request: NodeRequest,
        on channel: ReplyChannel,
        _ completion: @escaping Completion
    ) {
        self.source = source
        self.request = request.with(payload: UnsafeRawBufferPointer(start: nil, count: 0))
        self.channel = channel
        self.completion = completion
    }

    func step(now: MonotonicTime, output: OutputBuffer) -> Bool {
        let start = start ?? output.count
        if exchange(&self.start, with: start) == nil { channel.frames.beginFrame(in: output) }
        func advance(_ source: some SteppedResponse) throws(RPCError) -> Bool {
            try source.step(now: now, ResponseParts(output: output, start: start))
        }
        var request = request
        do throws(RPCError) {
            guard try advance(source) else { return false }
            channel.frames.endFrame(request.requestID, from: start, in: output)
            withUnsafeMutablePointer(to: &request) {
                completion(ActiveRequest(request: $0, now: now, output: output), start)
            }
        } catch {
            output.truncate(to: start)
            channel.frames.error(request.requestID, error, to: output)
        }
        withUnsafeMutablePointer(to: &request) {
            channel.endCall(ActiveRequest(request: $0, now: now, output: output), from: start, now: channel.meter.now)
        }
        return true
    }
}
