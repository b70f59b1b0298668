import KVCore
package import KVServing
import KVStorage
package import KVWire

/// What becomes of a request that a replica has examined.
package enum Outcome {
    /// The `Reply` is written, and may be sent once its dependency is met.
    case reply(after: Dependency)
    /// The request fails. A refusal that says something about stored values has a dependency too.
    case refuse(Refusal, after: Dependency? = nil)
    /// Only the primary can answer. `answerBytes` estimates the size of its response.
    case needsPrimary(answerBytes: Int = 0)
}

/// Takes the response to one request. Writing it sends nothing: the node's `CommitGate` lends it out under the shard's
/// lock, and then sends, holds or discards the bytes, according to the `Outcome`.
package struct Reply: ~Copyable {
    private unowned(unsafe) let frames: ResponseFrames
    private unowned(unsafe) let output: OutputBuffer
    private let requestID: UInt32

    package init(frames: ResponseFrames, output: OutputBuffer, requestID: UInt32) {
        self.frames = frames
        self.output = output
        self.requestID = requestID
    }

    package func write(_ response: some Message) { frames.response(requestID, response, to: output) }

    func write(encoded: UnsafeRawBufferPointer) { frames.response(requestID, encoded: encoded, to: output) }

    func write(_ response: Draft.Response, maxBytes: Int) {
        let start = output.count
        frames.beginFrame(in: output)
        output.commit(response.pack(to: output.reserve(maxBytes)))
        frames.endFrame(requestID, from: start, in: output)
    }

    @inline(__always)
    func write(_ record: RecordView?, for get: GetRequest.Borrowed, now: MonotonicTime) {
        guard let record, record.kind == .live, !record.isExpired(at: now) else {
            return frames.get(requestID, value: nil, wasFound: false, to: output)
        }
        let withMetadata = get.withMetadata || get.metadataOnly
        frames.get(
            requestID,
            value: get.metadataOnly ? nil : record.value,
            wasFound: true,
            ttlMillisecondsRemaining: withMetadata
                ? TimeToLive.remainingMilliseconds(deadline: record.expiresAt, now: now.milliseconds) : 0,
            version: withMetadata ? record.version : .none,
            to: output
        )
    }
}
