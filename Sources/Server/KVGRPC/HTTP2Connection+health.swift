internal import CGRPCProto
internal import KVWire

/// Implements `grpc.health.v1.Health`, which reports whether this node is ready to serve.
extension HTTP2Connection {
    /// Answers a health Check, or sends the current status to a new health Watch.
    func answerHealth(_ request: UnsafeRawBufferPointer, _ call: Call) {
        let service = unpack(request, by: grpc__health__v1__health_check_request__unpack) {
            String(cString: $0.service)
        }
        guard let service else {
            return fail(call, RPCError(.invalidArgument, "the request is not a HealthCheckRequest"))
        }
        let isKnown = service.isEmpty || Endpoint.services.contains(service)
        let isCheck = call.endpoint == .healthCheck
        if isCheck && !isKnown { return fail(call, RPCError(.notFound, "this server has no such service")) }
        call.isWatching = isKnown
        sendHealth(to: call, isLast: isCheck || isDraining)
    }

    func setServing(_ isServing: Bool) {
        guard exchange(&self.isServing, with: isServing) != isServing else { return }
        for call in calls.values where call.isWatching { sendHealth(to: call, isLast: false) }
    }

    private func sendHealth(to call: Call, isLast: Bool) {
        let builder = MessageBuilder()
        let response = builder.make(grpc__health__v1__health_check_response__init)
        response.pointee.status =
            !call.isWatching
            ? GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN
            : isServing
                ? GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING
                : GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING
        builder.pack(response).withUnsafeBytes { respond(call, $0, isLast: isLast) }
    }
}
