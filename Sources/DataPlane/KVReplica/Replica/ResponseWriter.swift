package import KVCore
package import KVServerProtocol
package import KVStorage
package import KVWire

/// Tells the node what to do with a request that a replica has processed: respond, refuse, or defer to the primary.
package enum RequestDisposition {
    /// The `ResponseWriter` is written, and may be sent once its dependency is met.
    case reply(after: Dependency)
    /// The request fails. If the refusal `dependsOnRecords`, it waits for the commit of all of them.
    case refuse(Refusal)
    /// Only the primary can answer. `answerBytes` estimates the size of its response.
    case needsPrimary(answerBytes: Int = 0)
}

/// Encodes the response to one request, without sending it. The node's `CommitGate` lends out the writer under the
/// shard's lock, and then sends, holds or discards the bytes, according to the `RequestDisposition`.
package struct ResponseWriter: ~Copyable {
    private let frames: Unmanaged<ResponseFrames>
    private let output: Unmanaged<OutputBuffer>
    private let requestID: UInt32
    private let isForLocalRun: Bool

    package init(
        frames: Unmanaged<ResponseFrames>,
        output: Unmanaged<OutputBuffer>,
        requestID: UInt32,
        isForLocalRun: Bool = false
    ) {
        self.isForLocalRun = isForLocalRun
        self.frames = frames
        self.output = output
        self.requestID = requestID
    }

    /// Where the next frame begins in the output.
    @inline(__always)
    package var offset: Int { output._withUnsafeGuaranteedRef { $0.count } }

    /// The payload of the last frame, which begins at `offset`. It is valid until the output changes.
    @inline(__always)
    package func payload(ofFrameAt offset: Int) -> UnsafeRawBufferPointer {
        let start = offset + FrameHeader.byteCount
        return output._withUnsafeGuaranteedRef {
            UnsafeRawBufferPointer(start: $0.base + start, count: $0.count - start)
        }
    }

    package func write(_ response: some Message) {
        withOutput { frames, output in frames.response(requestID, response, to: output) }
    }

    func write(_ step: RefusedStep) {
        withOutput { frames, output in frames.error(requestID, RPCError(step), to: output) }
    }

    func write(encoded: UnsafeRawBufferPointer) {
        withOutput { frames, output in frames.response(requestID, encoded: encoded, to: output) }
    }

    /// Writes a response that has been encoded for its log entry.
    @inline(__always)
    func write(_ response: Draft.Response, encoded: UnsafeRawBufferPointer) {
        if isForLocalRun { writeReplies(of: response) } else { write(encoded: encoded) }
    }

    func write(_ response: Draft.Response, maxBytes: Int) {
        if isForLocalRun { return writeReplies(of: response) }
        withOutput { frames, output in
            let start = output.count
            frames.beginFrame(in: output)
            output.commit(response.pack(to: output.reserve(maxBytes)))
            frames.endFrame(requestID, from: start, in: output)
        }
    }

    @inline(__always)
    package func write(_ record: RecordView?, for get: GetRequest.Borrowed, now: MonotonicTime) {
        guard let record, record.kind == .live, !record.isExpired(at: now) else {
            return withOutput { frames, output in frames.get(requestID, value: nil, wasFound: false, to: output) }
        }
        let withMetadata = get.withMetadata || get.metadataOnly
        let value = get.metadataOnly ? nil : record.value
        let ttl = withMetadata ? TimeToLive.remainingMilliseconds(deadline: record.expiresAt, now: now.milliseconds) : 0
        let version = withMetadata ? record.version : .none
        withOutput { frames, output in
            frames.get(
                requestID,
                value: value,
                wasFound: true,
                ttlMillisecondsRemaining: ttl,
                version: version,
                to: output
            )
        }
    }

    private func writeReplies(of response: Draft.Response) {
        withOutput { $0.replies(requestID, response.value, unexecutedCount: Int(response.counter), to: $1) }
    }

    /// Both objects outlive the writer, so a request need not retain them.
    @inline(__always)
    private func withOutput(_ body: (ResponseFrames, OutputBuffer) -> Void) {
        frames._withUnsafeGuaranteedRef { frames in output._withUnsafeGuaranteedRef { body(frames, $0) } }
    }
}
