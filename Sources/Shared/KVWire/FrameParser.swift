/// Splits a byte stream into frames, one at a time.
@usableFromInline
package enum FrameParser {
    @usableFromInline
    package enum Step {
        /// `payload` points into the input.
        case frame(FrameHeader, payload: UnsafeRawBufferPointer)
        /// The input ends within a frame. `bytesNeeded` is the frame's total size, or the header's size if the header
        /// is incomplete too.
        case incomplete(bytesNeeded: Int)
        /// The payload exceeds the limit. Only the header was read.
        case tooLarge(FrameHeader)
    }

    /// Parses the frame at the start of `input`. An oversized frame is reported as soon as its header has arrived.
    @inlinable @inline(__always)
    package static func next(_ input: UnsafeRawBufferPointer, maxPayloadBytes: Int) -> Step {
        guard input.count >= FrameHeader.byteCount, let start = input.baseAddress else {
            return .incomplete(bytesNeeded: FrameHeader.byteCount)
        }
        let header = FrameHeader(reading: start)
        let length = Int(header.payloadLength)
        if length > maxPayloadBytes { return .tooLarge(header) }
        if input.count - FrameHeader.byteCount < length {
            return .incomplete(bytesNeeded: FrameHeader.byteCount + length)
        }
        return .frame(
            header,
            payload: UnsafeRawBufferPointer(start: start + FrameHeader.byteCount, count: length)
        )
    }
}
