internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// Tracks the *calls* of a Redis connection: the ShardKV requests that it sends to the local node to carry out
/// commands. The batches of ordinary data commands are tracked by `Pipeline` and `SlotRuns` instead.
///
/// A command counts as running only while it has a pending call or step. The last of them must therefore reply
/// or start another; otherwise the next command would begin with this one unanswered.
///
/// A subscriber has a call for each of its channels, so nothing here may search through all calls.
final class Calls {
    enum Purpose {
        /// A step of the current command.
        case command
        /// A wait for a change, as in BLPOP. It is abandoned if the client disconnects or the server shuts down.
        case waiting
        /// A poll for a feed's messages, which does not block the connection's commands. Other connections may wait for
        /// it too, so it needs no turn.
        case subscription
    }

    private struct Call {
        let method: Method
        let payload: OutputBuffer
        let purpose: Purpose
        let timeoutMilliseconds: UInt32
        let completion: (Result<Bytes, RPCError>) -> Void

        var heldBytes: Int { 512 + 2 * payload.count }
    }

    /// How long the node retries a request through a failover.
    static var timeoutMilliseconds: UInt32 { 4000 }

    private var calls: [UInt32: Call] = [:]
    /// The ids of the calls and polls that are ready for the node to take. The polls in `delayed` become ready at
    /// `retryDelayed`. All may have cancelled calls, which are skipped.
    private var ready: ArraySlice<UInt32> = []
    private var polls: ArraySlice<UInt32> = []
    private var delayed: [UInt32] = []
    private var cancelled: [UInt32] = []
    private var blockingCount = 0
    private var waitingCount = 0
    private var step: (() -> Void)?
    private var lastID = SlotGroups.requestIDs.upperBound
    private(set) var heldBytes = 0

    var isCommandUnderWay: Bool { blockingCount > 0 || hasStep }
    var isCommandWaiting: Bool { waitingCount > 0 }
    var hasReady: Bool { !ready.isEmpty }
    var hasPolls: Bool { !polls.isEmpty }
    var hasStep: Bool { step != nil }
    var hasDelayed: Bool { !delayed.isEmpty }

    /// Queues a request for the node, and returns the call's id for `cancel`.
    @discardableResult
    func send<Request: RequestMessage>(
        _ request: Request,
        for purpose: Purpose = .command,
        isDelayed: Bool = false,
        timeoutMilliseconds: UInt32 = Calls.timeoutMilliseconds,
        _ completion: @escaping (Result<Request.Response, RPCError>) -> Void
    ) -> UInt32 {
        repeat { lastID &+= 1 } while lastID <= SlotGroups.requestIDs.upperBound || calls[lastID] != nil
        let payload = OutputBuffer(capacity: request.maxEncodedBytes)
        request.append(to: payload)
        let call = Call(
            method: Request.method,
            payload: payload,
            purpose: purpose,
            timeoutMilliseconds: timeoutMilliseconds
        ) { result in
            completion(Result { () throws(RPCError) in try Request.Response(decoding: result.get()) })
        }
        calls[lastID] = call
        count(call, by: 1)
        switch purpose {
        case .subscription where isDelayed: delayed.append(lastID)
        case .subscription: polls.append(lastID)
        case .command, .waiting: ready.append(lastID)
        }
        return lastID
    }

    /// Continues the current command in the connection's next turn. A response from another node arrives outside of any
    /// turn, so much work in its completion would be charged to nobody.
    func continueInTurn(_ work: @escaping () -> Void) { step = work }

    func runStep() { step.take()?() }

    /// Cancels a call without running its completion.
    func cancel(_ id: UInt32) {
        remove(id)
        cancelled.append(id)
    }

    /// Drops all calls, to break the reference cycles between their completions and the connection.
    func removeAll() {
        calls = [:]
        step = nil
    }

    // MARK: The node's side

    /// Returns the next request, which is valid until it is answered.
    func peek(_ meter: CommandMeter) -> RequestFrame? {
        while let id = ready.first, calls[id] == nil { ready.removeFirst() }
        guard let id = ready.first else { return nil }
        return frame(of: id, meter)
    }

    /// Removes the next poll, which is valid until it is answered.
    func takePoll(_ meter: CommandMeter) -> RequestFrame? {
        while let id = polls.popFirst() { if let frame = frame(of: id, meter) { return frame } }
        return nil
    }

    func isPoll(_ id: UInt32) -> Bool { calls[id]?.purpose == .subscription }

    private func frame(of id: UInt32, _ meter: CommandMeter) -> RequestFrame? {
        guard let call = calls[id] else { return nil }
        let timeout = call.timeoutMilliseconds
        let origin =
            call.purpose == .subscription
            ? meter.backgroundCall(timeoutMilliseconds: timeout) : meter.call(timeoutMilliseconds: timeout)
        return RequestFrame(
            method: call.method,
            requestID: id,
            payload: call.payload.bytes,
            call: origin,
            isRouted: true
        )
    }

    func markTaken() { ready.removeFirst() }
    func takeCancelled() -> [UInt32] { exchange(&cancelled, with: []) }
    func retryDelayed() { polls += exchange(&delayed, with: []) }

    func complete(_ id: UInt32, with result: Result<Bytes, RPCError>) {
        guard let call = calls[id] else { return }
        remove(id)
        call.completion(result)
    }

    private func remove(_ id: UInt32) {
        if let call = calls.removeValue(forKey: id) { count(call, by: -1) }
    }

    private func count(_ call: Call, by change: Int) {
        heldBytes += change * call.heldBytes
        if call.purpose != .subscription { blockingCount += change }
        if call.purpose == .waiting { waitingCount += change }
    }
}
