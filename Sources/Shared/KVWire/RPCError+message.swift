extension RPCError {
    /// `FrameHeader.code` of a response with this status.
    package var headerCode: UInt16 { UInt16(code.rawValue) | UInt16(reason.rawValue) << 8 }

    /// Decodes the error of a RESPONSE or GOAWAY. An unknown status becomes UNKNOWN, and an unknown reason is dropped.
    package init(header: FrameHeader, payload: UnsafeRawBufferPointer) {
        let details = try? ErrorDetails(decoding: payload)
        self.init(
            StatusCode(rawValue: UInt8(truncatingIfNeeded: header.code)) ?? .unknown,
            details?.message ?? "",
            reason: Reason(rawValue: UInt8(header.code >> 8)) ?? .none,
            retryAfterMilliseconds: UInt16(header.auxiliary >> 16),
            serverTimeMilliseconds: details?.serverTimeMilliseconds ?? 0,
            view: details?.view,
            callCutoffMilliseconds: details?.callCutoffMilliseconds ?? 0
        )
        refusedStep = details?.refusedStep
        refusedForMilliseconds = details?.refusedForMilliseconds ?? 0
    }

    package var maxEncodedBytes: Int { details.maxEncodedBytes }
    package func encode(to bytes: UnsafeMutableRawPointer) -> Int { details.encode(to: bytes) }
    package func append(to output: OutputBuffer) { details.append(to: output) }

    private var details: ErrorDetails {
        ErrorDetails(
            message: message,
            serverTimeMilliseconds: serverTimeMilliseconds,
            view: view,
            callCutoffMilliseconds: callCutoffMilliseconds,
            refusedStep: refusedStep,
            refusedForMilliseconds: refusedForMilliseconds
        )
    }
}
