internal import CKeyValueProto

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
            callFloorMilliseconds: details?.callFloorMilliseconds ?? 0
        )
    }

    package var maxEncodedBytes: Int { details.maxEncodedBytes }
    package func encode(to bytes: UnsafeMutableRawPointer) -> Int { details.encode(to: bytes) }
    package func append(to output: OutputBuffer) { details.append(to: output) }

    private var details: ErrorDetails {
        ErrorDetails(self)
    }
}

/// The payload that goes with a status.
private struct ErrorDetails: ConvertedMessage {
    var message: String
    var serverTimeMilliseconds: UInt64
    var view: View?
    var callFloorMilliseconds: UInt64

    static var unpackC: UnpackFunction<Kv__Error> { kv__error__unpack }

    init(_ error: RPCError) {
        message = error.message
        serverTimeMilliseconds = error.serverTimeMilliseconds
        view = error.view
        callFloorMilliseconds = error.callFloorMilliseconds
    }

    init(_ message: Kv__Error) {
        self.message = String(cString: message.message)
        serverTimeMilliseconds = message.server_time_ms
        view = message.view.map { View($0.pointee) }
        callFloorMilliseconds = message.call_floor_ms
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__Error> {
        let error = builder.make(kv__error__init)
        error.pointee.message = builder.text(message)
        error.pointee.server_time_ms = serverTimeMilliseconds
        if let view { error.pointee.view = view.message(in: builder) }
        error.pointee.call_floor_ms = callFloorMilliseconds
        return error
    }
}
