import KVCore
import KVShardMap
import KVWire
import Synchronization

extension FakeCluster {
    /// A request, and all that its answer depends on.
    private struct Question {
        let header: FrameHeader
        let asked: AskedRequest
        let node: String
        /// The node's, of the shard that the request is about.
        var view: View
        /// The nodes' clock.
        let clock: UInt64

        var isForMember: Bool { view.members.contains { $0.node == node } }
        var isForPrimary: Bool { view.members.first?.node == node }
    }

    /// Returns a node's reaction to a request, or nil if the node never answers.
    func received(_ header: FrameHeader, _ payload: [UInt8], at node: String, now: UInt64, wall: UInt64) -> Reaction? {
        state.withLock { state in
            guard let asked = AskedRequest(header, payload), let view = state.views[node]?[asked.shard(by: map)] else {
                return Reaction(bytes: refuse(header, payload, at: node, &state))
            }
            let question = Question(header: header, asked: asked, node: node, view: view, clock: clock(wall))
            let command = state.commands.charge(asked.event, key: asked.key, call: asked.call)
            if asked.event.isWrite, let fault = state.audit.fault(of: asked, shard: view.shard) {
                state.violations.append(fault)
            }
            // The rules in force are meant for the command under way.
            let isLate = command != state.commands.current
            let action = isLate ? FaultAction(kind: .honest) : state.takeAction(node, asked.kind)
            if !isLate, state.first == nil, asked.event != .view { state.first = node }
            var request = Request(
                command: command,
                node: node,
                event: asked.kind,
                arrivedAt: now,
                timeoutMilliseconds: header.auxiliary,
                call: asked.call
            )
            defer { state.requests.append(request) }
            if case .hang = action.kind { return nil }
            if case .dead = action.kind { return Reaction(stopsReading: true) }
            var reaction = perform(action.kind, question, &state)
            reaction.delayMilliseconds = action.delayMilliseconds
            reaction.isDripping = action.isDripping
            if action.isNoisy { reaction.bytes = noise(header) + reaction.bytes }
            request.answeredAt = now + UInt64(action.delayMilliseconds)
            return reaction
        }
    }

    private func perform(_ kind: FaultAction.Kind, _ question: Question, _ state: inout State) -> Reaction {
        let header = question.header
        switch kind {
        case .honest, .hang, .dead, .wrongPeer:
            return Reaction(bytes: answer(question, &state))
        case .value(let value):
            let message = GetResponse(value: value ?? [], wasFound: value != nil)
            return Reaction(bytes: frame(.response, id: header.requestID, message))
        case .receipt(let entry):
            let view = question.view.number
            guard let result = try? state.store.write(question.asked, shard: question.view.shard, clock: question.clock)
            else { return Reaction(bytes: answer(question, &state)) }
            let receipt = Receipt(view: view, version: Version(view: view, count: entry), response: result.encoded())
            return Reaction(bytes: frame(.response, id: header.requestID, receipt))
        case .error(var error, let told):
            error.serverTimeMilliseconds = question.clock
            error.view = told.map { view in
                view.members.isEmpty ? question.view : located(view)
            }
            return Reaction(bytes: response(header, error))
        case .cut(let executes, let restarts):
            if executes { _ = answer(question, &state) }
            if restarts { state.store.restart(clock: question.clock) }
            return Reaction(closes: true)
        case .serve(let view):
            serve(view, at: question.node, &state)
            var question = question
            question.view = state.views[question.node]![question.view.shard]!
            return Reaction(bytes: answer(question, &state))
        case .half:
            let whole = answer(question, &state)
            return Reaction(bytes: Array(whole.prefix(whole.count / 2)), closes: true)
        case .goAway(let error, let answers):
            let rest = answers ? answer(question, &state) : []
            return Reaction(bytes: frame(.goAway, error) + rest, closes: !answers, drains: answers)
        }
    }

    /// The answer of a healthy node.
    private func answer(_ question: Question, _ state: inout State) -> [UInt8] {
        let (id, view) = (question.header.requestID, question.view)
        switch question.asked.kind {
        case .connect, .view: return frame(.response, id: id, view)
        case _ where !question.isForMember:
            let message = "\(question.node) does not host shard \(view.shard)"
            return response(question.header, RPCError(.notFound, message, reason: .notHosted, view: view))
        case .replicate: return frame(.response, id: id, Receipt(view: view.number))
        case .get:
            return frame(.response, id: id, state.store.get(question.asked, clock: question.clock))
        case _ where !question.isForPrimary && question.asked.view != View.Number.none:
            let message = "the primary is \(view.members[0].node), by view \(view.number)"
            return response(question.header, RPCError(.aborted, message, reason: .wrongView, view: view))
        case .set, .delete:
            do {
                let result = try state.store.write(question.asked, shard: view.shard, clock: question.clock)
                return frame(.response, id: id, result)
            } catch { return response(question.header, error) }
        }
    }

    /// A request that the scenarios do not play. Legal ones are for clients to do without, others are the client's
    /// fault.
    private func refuse(_ header: FrameHeader, _ payload: [UInt8], at node: String, _ state: inout State) -> [UInt8] {
        let name = Method.all.first { $0.method.rawValue == header.code }?.name
        if name == nil || NodeEvent(method: header.code) != nil {
            state.violations.append("\(node) got a request of \(name ?? "method \(header.code)") that does not decode")
        }
        return response(header, RPCError(.unimplemented, "a fake node does not play \(name ?? "this")"))
    }

    /// Frames that a client skips.
    private func noise(_ header: FrameHeader) -> [UInt8] {
        let stray = GetResponse(value: [1, 2, 3], wasFound: true)
        let ofLaterVersion: [UInt8] = [3, 0, 0, 0, 77] + [UInt8](repeating: 0, count: 11) + [1, 2, 3]
        return frame(FrameHeader(type: .cancel, requestID: header.requestID), [])
            + frame(.response, id: header.requestID &+ 0x4000_0000, stray)
            + frame(FrameHeader(type: .ping, requestID: 7), [])
            + ofLaterVersion
    }
}
