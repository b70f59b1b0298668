internal import CNghttp2
internal import Glibc
internal import KVCore
internal import KVEventLoop
internal import KVMetadata
import KVServerProtocol
internal import KVWire

/// Handles the streams, headers and data that nghttp2 parses from the received bytes.
extension HTTP2Connection {
    func openSession() {
        var settings = [
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS.rawValue),
                value: UInt32(limits.maxCalls)
            ),
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE.rawValue),
                value: UInt32(limits.maxHeaderBytes)
            ),
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE.rawValue),
                value: UInt32(Self.windowBytes)
            ),
            // Disable stream priorities. Calls are executed in arrival order, so a priority tree would be overhead.
            nghttp2_settings_entry(settings_id: Int32(NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES.rawValue), value: 1),
        ]
        let user = Unmanaged.passUnretained(self).toOpaque()
        let failure = nghttp2_session_server_new2(
            &session,
            SessionCallbacks.shared.pointer,
            user,
            SessionCallbacks.shared.options
        )
        precondition(failure == 0, "no HTTP/2 session: \(String(cString: nghttp2_strerror(failure)))")
        let none = UInt8(NGHTTP2_FLAG_NONE.rawValue)
        nghttp2_submit_settings(session, none, &settings, settings.count)
        nghttp2_session_set_local_window_size(session, none, 0, 4 * Self.windowBytes)
    }

    func began(_ stream: Int32) {
        opening = nil
        guard stream <= lastStream else { return }
        let life = ClientCall(
            port: .grpc,
            command: ClientCall.unknownCommand,
            connection: number,
            arrivedAt: arrivedAt ?? ClientCall.undated,
            timeoutMilliseconds: GRPCTimeout.defaultMilliseconds
        )
        let call = Call(stream: stream, life: life)
        calls[stream] = call
        heldBytes += call.heldBytes
        opening = call
    }

    /// Handles one header field of the call that is being opened.
    /// - Returns: false if the headers are too large.
    func header(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        guard let call = opening else { return true }
        call.headerBytes += name.count + value.count + 32
        guard call.headerBytes <= limits.maxHeaderBytes else { return false }
        switch name.count {
        case 5 where Self.equal(name, ":path"): call.endpoint = value.count < 100 ? Endpoint(path: value) : nil
        case 7 where Self.equal(name, ":method"): call.isPost = Self.equal(value, "POST")
        case 12 where Self.equal(name, "content-type"): call.isGRPC = Self.isGRPC(value)
        case 12 where Self.equal(name, "grpc-timeout"):
            if let milliseconds = GRPCTimeout.milliseconds(value) {
                call.life.timeoutMilliseconds = UInt32(clamping: milliseconds)
                call.hasOwnDeadline = true
                // Returning false would count as a fault of the client, of which newer nghttp2 tolerates only 10,000.
                refuseIfStale(call)
            }
        case 13 where authenticator != nil && Self.equal(name, "authorization"): call.token = token(in: value)
        case 13 where Self.equal(name, "grpc-encoding"): call.isGzip = Self.equal(value, "gzip")
        default: break
        }
        return true
    }

    func headersEnded() {
        guard let call = opening else { return }
        opening = nil
        guard call.isPost && call.isGRPC else {
            call.ending = .ok
            let fields = FixedFields.notGRPC.fields
            nghttp2_submit_response(session, call.stream, fields.baseAddress, fields.count, nil)
            return
        }
        guard let endpoint = call.endpoint else {
            return fail(call, RPCError(.unimplemented, "this server does not support this method"))
        }
        // Health and reflection need no TLS or token: they reveal no secrets, and Kubernetes probes without TLS.
        guard let method = endpoint.method else { return }
        call.life.command = method.rawValue
        if needsTLS {
            let message = "the server requires TLS on this port: use a secure channel"
            return fail(call, RPCError(.invalidArgument, message))
        }
        if !call.hasOwnDeadline, method.mayWait { call.life.timeoutMilliseconds += GRPCTimeout.waitMilliseconds }
        guard let authenticator else { return }
        // Refuse an unauthenticated request now. The handler would do so too, but only after its body was buffered.
        presentToken(of: call)
        if authenticator.isKnown(number) {
            knownCall = call
            authenticator.count(calls: 1, on: number)
        } else {
            fail(call, authenticator.refuse(method, on: number))
        }
    }

    /// Authenticates the connection's next requests with this call's token.
    func presentToken(of call: Call) {
        if call.token == presentedToken { return }
        presentedToken = call.token
        authenticator?.present(token: call.token, on: number)
    }

    /// Rechecks the connection's credentials, and marks it as unauthenticated if they were revoked.
    func reviewAccess() {
        guard let call = knownCall else { return }
        presentToken(of: call)
        if authenticator?.isKnown(number) == false { knownCall = nil }
    }

    private static let scheme = Array("bearer ".utf8)

    /// The token in `Bearer TOKEN`. Nil for any other scheme.
    private func token(in authorization: UnsafeRawBufferPointer) -> [UInt8]? {
        let scheme = Self.scheme
        guard authorization.count > scheme.count, zip(authorization, scheme).allSatisfy({ $0 | 0x20 == $1 }) else {
            return nil
        }
        let token = UnsafeRawBufferPointer(rebasing: authorization[scheme.count...])
        // Nearly every call has the token of the one before. Sharing it saves an allocation, and later comparisons.
        if let last = presentedToken, last.count == token.count, memcmp(last, token.baseAddress!, token.count) == 0 {
            return last
        }
        return Array(token)
    }

    func received(_ bytes: UnsafeRawBufferPointer, _ stream: Int32) {
        guard let call = calls[stream], call.ending == nil, let endpoint = call.endpoint else { return }
        let held = call.heldBytes
        call.receive(bytes)
        movedBytes += bytes.count
        hasMoved = true
        heldBytes += call.heldBytes - held
        let limit = endpoint.maxRequestBytes(limits.request.bytes)
        let announced = call.nextMessageBytes ?? 0
        if announced > limit || call.input.count > limit + Call.prefixBytes {
            let count = max(announced, call.input.count - Call.prefixBytes)
            fail(
                call,
                RPCError(.resourceExhausted, "message too large: \(count) bytes (limit \(limit))", reason: .tooLarge)
            )
        } else if endpoint == .reflection {
            makeReady(call)
        }
    }

    func requestEnded(_ stream: Int32) {
        guard let call = calls[stream] else { return }
        call.isRequestComplete = true
        if call.ending == nil { makeReady(call) }
    }

    func makeReady(_ call: Call) {
        if call.isReady { return }
        call.isReady = true
        ready.append(call)
    }

    private static func isGRPC(_ type: UnsafeRawBufferPointer) -> Bool {
        type.count >= 16 && equal(UnsafeRawBufferPointer(rebasing: type[..<16]), "application/grpc")
    }

    private static func equal(_ bytes: UnsafeRawBufferPointer, _ text: StaticString) -> Bool {
        bytes.count == text.utf8CodeUnitCount && memcmp(bytes.baseAddress!, text.utf8Start, bytes.count) == 0
    }
}
