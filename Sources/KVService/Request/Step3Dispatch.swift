import KVWire

/// Gives each request to the step that answers it. That step returns a refusal instead of answering it, because the
/// words are made without a lock.
extension NodeHandler {
    /// - Parameter start: when the batch began, if its answers are timed; otherwise 0.
    @inline(__always)
    func answer(
        _ index: Int,
        _ request: UnsafePointer<RequestFrame>,
        since start: UInt64,
        now: UInt64,
        output: OutputBuffer
    ) {
        guard start > 0 else { return answer(index, request, now: now, output: output) }
        let held = output.count
        answer(index, request, now: now, output: output)
        // Otherwise it is answered later.
        if output.count > held { meter.time(request.pointee.method, since: start) }
    }

    private func answer(_ index: Int, _ request: UnsafePointer<RequestFrame>, now: UInt64, output: OutputBuffer) {
        let refusal: Refusal?
        switch staged.kinds[index] {
        case .get:
            meter.count(.get)
            let (get, target) = (staged.gets + index, staged.targets + index)
            refusal = answer(get, at: target, request, now: now, output: output)
        case .mutation:
            meter.count(request.pointee.method)
            let (mutation, target) = (staged.mutations + index, staged.targets + index)
            refusal = answer(mutation, at: target, request, now: now, output: output)
        case .cold:
            // A caller that asks in this way waits for the end.
            if let rest = answerCold(request.pointee, now: now, output: output) {
                while !rest.step(now: now, output: output) {}
            }
            refusal = nil
        case .refused:
            meter.count(request.pointee.method)
            refusal = staged.refusals[index]
        }
        guard let refusal else { return }
        let error = refusal.error(method: request.pointee.method, node: node, now: now)
        meter.fail(request.pointee.method, error.code)
        writer.error(request.pointee.requestID, error, to: output)
    }

    private func mayCall(_ method: Method, _ connection: UInt64) -> Bool {
        if !method.isForMembers || method == .introduce || peers.contains(connection) { return true }
        return method == .recover && operators.contains(connection) || node.ablations.contains(.membership)
    }

    func answerCold(_ request: RequestFrame, now: UInt64, output: OutputBuffer) -> (any LongAnswer)? {
        meter.count(request.method)
        do throws(RPCError) {
            guard let method = coldMethods[request.method] else {
                throw Refusal.unknownMethod.error(method: request.method, node: node, now: now)
            }
            if !mayCall(request.method, request.connection) {
                throw Refusal.notPeer.error(method: request.method, node: node, now: now)
            }
            return try method.answer(self, request, now: now, output)
        } catch {
            meter.fail(request.method, error.code)
            writer.error(request.requestID, error, to: output)
            return nil
        }
    }
}
