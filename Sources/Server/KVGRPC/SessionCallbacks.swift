internal import CNghttp2

/// The callbacks and options that all nghttp2 sessions share.
struct SessionCallbacks: @unchecked Sendable {
    let pointer: OpaquePointer?
    let options: OpaquePointer?

    static let shared = SessionCallbacks()

    private init() {
        var options: OpaquePointer?
        nghttp2_option_new(&options)
        // nghttp2 retains closed streams only for priorities, which this server does not use.
        nghttp2_option_set_no_closed_streams(options, 1)
        // A client resets each call that times out. By default, 1,000 resets end its connection, and the new one would
        // escape the throttle. A call that is reset costs no more than one that is refused, which has no limit either.
        nghttp2_option_set_stream_reset_rate_limit(options, 1_000_000, 1_000_000)
        self.options = options

        var callbacks: OpaquePointer?
        nghttp2_session_callbacks_new(&callbacks)
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, user in
            if HTTP2Connection.isRequest(frame!) {
                HTTP2Connection.of(user)._withUnsafeGuaranteedRef { $0.began(frame!.pointee.hd.stream_id) }
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_header_callback(callbacks) {
            _,
            frame,
            name,
            nameCount,
            value,
            count,
            _,
            user in
            let name = UnsafeRawBufferPointer(start: name, count: nameCount)
            let value = UnsafeRawBufferPointer(start: value, count: count)
            let isTaken = HTTP2Connection.of(user)._withUnsafeGuaranteedRef { $0.header(name, value) }
            return isTaken ? 0 : NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, stream, bytes, count, user in
            let bytes = UnsafeRawBufferPointer(start: bytes, count: count)
            HTTP2Connection.of(user)._withUnsafeGuaranteedRef { $0.received(bytes, stream) }
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, user in
            HTTP2Connection.of(user)._withUnsafeGuaranteedRef { $0.received(frame!) }
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { _, frame, user in
            let header = frame!.pointee.hd
            if UInt32(header.flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0, header.type == NGHTTP2_HEADERS.rawValue {
                HTTP2Connection.of(user)._withUnsafeGuaranteedRef { $0.answered(header.stream_id) }
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks) { _, _, error, user in
            if error == NGHTTP2_ERR_REFUSED_STREAM.rawValue {
                HTTP2Connection.of(user).takeUnretainedValue().countRefusedStream()
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, stream, _, user in
            HTTP2Connection.of(user)._withUnsafeGuaranteedRef { $0.closed(stream) }
            return 0
        }
        pointer = callbacks
    }
}

extension HTTP2Connection {
    static func of(_ user: UnsafeMutableRawPointer?) -> Unmanaged<HTTP2Connection> { .fromOpaque(user!) }

    /// Whether the frame opens a call. Other HEADERS frames are a request's trailers.
    fileprivate static func isRequest(_ frame: UnsafePointer<nghttp2_frame>) -> Bool {
        frame.pointee.hd.type == NGHTTP2_HEADERS.rawValue && frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST
    }

    /// Handles a frame that has arrived completely.
    fileprivate func received(_ frame: UnsafePointer<nghttp2_frame>) {
        let header = frame.pointee.hd
        switch UInt32(header.type) {
        case NGHTTP2_HEADERS.rawValue:
            if Self.isRequest(frame) { headersEnded() }
        case NGHTTP2_DATA.rawValue: break
        case NGHTTP2_SETTINGS.rawValue:
            isEstablished = true
            return
        default: return
        }
        if UInt32(header.flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0 { requestEnded(header.stream_id) }
    }
}
