internal import KVCore
internal import KVEventLoop
internal import KVMetadata
internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// One connection of the Redis port, without I/O. It decides when the next command may run, and applies the limits.
/// Data commands go to its `Pipeline`, and all others to its `Dispatcher`.
final class RedisSession: PortSession {
    private static var maxAnonymousBytes: Int { 2048 }
    /// An estimate of a new session's memory, which the connections' budget does not count.
    private static var initialBytes: Int { 24 << 10 }
    /// Reading pauses while this many bytes are queued behind a command that is under way.
    private static var maxBacklogBytes: Int { 1 << 20 }
    /// The queue size at which reading pauses while the client has unread replies. It is large because many clients
    /// send a whole pipeline before they read.
    private static var maxPipelineBytes: Int { 64 << 20 }

    /// Clients send these before the command that they were asked for, and do not check the connection in between.
    private static let preludes: [SessionCommand?] = [.auth, .hello, .select, .client, .readonly, .ping, .watch]

    private let client: Client
    private let pipeline: Pipeline
    private let dispatcher: Dispatcher
    private let configuration: ServerConfiguration
    /// Whether no more commands are accepted, because the client has half-closed or the server is shutting down.
    private var hasInputEnded = false
    /// Whether the dispatcher has neither a transaction nor a subscription. Asking it would cost each command several
    /// cache misses.
    private var isPlain = true
    private var hasMoved = false
    /// Whether the client has yet to read earlier replies, for which its new commands then wait.
    private var hasUnsentOutput = false
    private var receivedBytes = 0
    private var receivedAt: MonotonicTime
    /// The progress required of an incomplete command: the connection is closed at the deadline unless it has received
    /// this many bytes in total.
    private var stall: (deadline: MonotonicTime, receivedBytes: Int)?
    /// Delays the announcement of a new master while this connection may still execute a command.
    private var fenceRegistration: SentinelFence.Registration?
    /// When this connection found the fence closing, or nil if it has not.
    private var fencedAt: MonotonicTime?
    /// Whether a stopping node keeps this connection open only to send `+switch-master`.
    private var awaitsAnnouncement = false

    init(_ client: Client, _ configuration: ServerConfiguration) {
        self.client = client
        self.configuration = configuration
        pipeline = Pipeline(client)
        dispatcher = Dispatcher(client)
        receivedAt = client.port.host.now
        client.port.statistics.connections.add(1, ordering: .relaxed)
        client.port.clients.add(client.listing)
        guard !client.port.isForCluster else { return }
        fenceRegistration = client.port.fence.addWriter()
        hasInputEnded = fenceRegistration == nil
    }

    deinit {
        client.calls.removeAll()
        client.slotRuns = nil
        client.port.clients.remove(client.listing)
        guard client.meter.isOpen else { return }
        client.meter.fail(CallOutcome(.cancelled))
        client.meter.noteProgress()
        client.meter.end()
    }

    private var isBusy: Bool { pipeline.isUnderWay || client.isCommandUnderWay || !client.longReply.isEmpty }
    private var canBeginCommand: Bool { client.queue.mayHaveCommand && !isBusy && !client.isClosing }

    // MARK: Commands

    func receive(_ bytes: Bytes, _ arrival: Arrival, now: MonotonicTime) {
        receivedBytes += bytes.count
        receivedAt = now
        hasMoved = true
        if !hasInputEnded { client.queue.append(bytes, arrival) }
        if hasUnsentOutput { client.meter.noteProgress() }
    }

    func wantsInput(hasUnsentOutput: Bool) -> Bool {
        self.hasUnsentOutput = hasUnsentOutput
        if hasInputEnded { return false }
        if hasUnsentOutput { return client.isKnown && client.queue.count < Self.maxPipelineBytes }
        return client.queue.count < Self.maxBacklogBytes || !isBusy
    }

    func peekRequests(into requests: UnsafeMutableBufferPointer<RequestFrame>, now: MonotonicTime, turn: Turn) -> Int {
        var isFirst = true
        while !client.isClosing, client.replies.count < configuration.outputLimitBytes {
            if let request = pipeline.isReady ? pipeline.frame() : peekOtherRequest() {
                requests.initializeElement(at: 0, to: request)
                return 1
            }
            guard client.calls.hasStep || canBeginCommand, exchange(&isFirst, with: false) || !turn.isOver else {
                break
            }
            client.calls.hasStep ? client.calls.runStep() : beginCommand()
            endCommandIfAnswered()
        }
        return 0
    }

    private func peekOtherRequest() -> RequestFrame? {
        client.calls.peek(client.meter) ?? client.slotRuns?.peek(client.meter)
    }

    private func beginCommand() {
        let limit = client.isKnown ? configuration.requestLimit.bytes : Self.maxAnonymousBytes
        switch client.queue.first() {
        case .malformed(CommandParser.tooManyWords) where client.isKnown: reject(.tooManyWords)
        case .malformed(let reason): reject(ErrorReply("ERR Protocol error: \(reason)"))
        case .incomplete(let length) where length > limit, .complete(_, let length) where length > limit:
            let problem = client.isKnown ? "LIMIT a command" : "NOAUTH Before AUTH, a command"
            let text = "\(problem) may have at most \(limit) bytes, and this one has \(length) or more"
            reject(ErrorReply(text, limit: client.isKnown ? .request : nil))
        case .incomplete: break
        case .complete(var arguments, let length):
            stall = nil
            let info = arguments.first.flatMap(CommandTable.find)
            if !arguments.isEmpty { client.begin(info, length: length) }
            defer { if client.isDraining, !Self.preludes.contains(info?.session) { endInputOutsideTransaction() } }
            if let redirector = client.redirector {
                redirector.refresh()
                if info != nil, client.queue.count > length {
                    if beginSlotBatch(maxRequestBytes: limit) { return }
                    // The attempt has reused the parser.
                    arguments = client.queue.command(at: 0)!.arguments
                }
            }
            if let info, client.isKnown, !client.queue.isFirstRefused, isPlain || dispatcher.allowsFastPath,
                pipeline.begin(
                    with: info,
                    arguments,
                    length: length,
                    isWatching: !isPlain && dispatcher.isWatching,
                    maxRequestBytes: limit
                )
            {
                return
            }
            isPlain = false
            if info?.session == .client { showActivity() }
            if let first = client.queue.command(at: 0) { dispatcher.dispatch(info, first.arguments) }
            client.queue.removeFirst(bytes: length)
        }
    }

    @inline(never)
    private func beginSlotBatch(maxRequestBytes: Int) -> Bool {
        guard client.port.layouts.isSharded(client.database), client.isKnown, !client.queue.isFirstRefused,
            dispatcher.allowsFastPath, !dispatcher.isWatching,
            let batch = SlotBatch(client, maxBytes: min(Pipeline.maxBytes, maxRequestBytes))
        else { return false }
        client.slotRuns = batch
        return true
    }

    private func reject(_ error: ErrorReply) {
        client.begin(nil, length: client.queue.count)
        client.close(with: error)
    }

    /// Ends a command of the slow path that has its reply. The pipeline ends its own.
    private func endCommandIfAnswered() {
        guard client.meter.isOpen, !pipeline.isUnderWay, !client.isCommandUnderWay else { return }
        isPlain = !dispatcher.isInTransaction && dispatcher.subscriptions.isEmpty
        client.meter.noteProgress()
        client.meter.end()
        showActivity()
    }

    /// Updates the connection's line in CLIENT LIST.
    private func showActivity() {
        let activity = ClientList.Entry.Activity(
            channelCount: dispatcher.subscriptions.channelCount,
            patternCount: dispatcher.subscriptions.patternCount,
            queuedCount: dispatcher.queuedCount,
            isBlocked: client.calls.isCommandWaiting,
            resp3: client.resp3,
            inputBytes: client.queue.count,
            argumentBytes: isBusy ? client.collectedBytes : 0,
            transactionBytes: dispatcher.heldBytes,
            outputBytes: client.replies.count + client.longReply.heldBytes,
            totalBytes: Self.initialBytes + heldBytes
        )
        client.listing.activity.withLock { $0 = activity }
    }

    func removeRequests(_ count: Int) {
        if pipeline.isReady {
            pipeline.markTaken()
        } else if client.calls.hasReady {
            client.calls.markTaken()
        } else {
            client.slotRuns?.markTaken()
        }
    }

    func takeCancelled() -> [UInt32] { client.calls.takeCancelled() }

    func takeSharedRequest() -> RequestFrame? {
        client.isWaking = false
        let poll = client.calls.takePoll(client.meter)
        if client.calls.hasPolls { client.wake() }
        return poll
    }

    func deliver(_ frames: Bytes) {
        client.meter.noteProgress()
        var rest = frames
        while case .frame(let header, let payload) = FrameParser.next(rest, maxPayloadBytes: .max) {
            rest = rest.part(FrameHeader.byteCount + payload.count..<rest.count)
            if client.isClosing, !client.calls.isPoll(header.requestID) { continue }
            if header.requestID == Pipeline.requestID {
                pipeline.complete(header, payload)
            } else if SlotGroups.requestIDs.contains(header.requestID) {
                // The work may remove itself from the client.
                let runs = client.slotRuns
                runs?.deliver(header, payload)
                endCommandIfAnswered()
            } else {
                let result: Result<Bytes, RPCError> =
                    header.code == 0 ? .success(payload) : .failure(RPCError(header: header, payload: payload))
                client.calls.complete(header.requestID, with: result)
                endCommandIfAnswered()
            }
            if header.code != 0 { endInputIfCutOff() }
        }
        hasMoved = true
    }

    func write(to output: OutputBuffer, limit: Int) -> Bool {
        if !client.longReply.isEmpty {
            client.longReply.write(to: output)
            hasMoved = true
            if !client.longReply.isEmpty { return true }
        }
        client.meter.report(to: client)
        // A client that has read all replies may send its next command at once, and that one must not be refused.
        if client.queue.refusesNewCommands, canHoldReplies { return false }
        let hasMessages = !isPlain && !client.unreadFeeds.isEmpty
        if hasMessages {
            client.writeUnreadFeeds(limit: limit)
            hasMoved = true
        }
        if receivedBytes > 0 { output.append(client.replies.bytes) }
        client.replies.clear()
        if !isBusy {
            client.collectedBytes = 0
            client.listedBytes = 0
        }
        return canBeginCommand || pipeline.isReady || client.calls.hasReady || client.calls.hasStep
            || client.slotRuns?.hasReady == true
            || hasMessages && !client.unreadFeeds.isEmpty
    }

    /// Whether all commands have been answered, and the connection stays open for more.
    private var canHoldReplies: Bool {
        client.queue.count == 0 && !isBusy && !client.isClosing && !client.isDraining && !hasInputEnded
    }

    // MARK: Limits

    var heldBytes: Int {
        client.queue.heldBytes + client.replies.chargedBytes + client.calls.heldBytes + client.collectedBytes
            + client.listedBytes + client.longReply.heldBytes + client.subscriptionBytes + pipeline.heldBytes
            + (isPlain ? 0 : dispatcher.heldBytes) + redirectionBytes
    }

    private var redirectionBytes: Int { client.redirector?.heldBytes ?? 0 }

    func takeProgress() -> Bool { exchange(&hasMoved, with: false) }

    /// Whether the connection is exempt from the handshake timeout. It need not have sent a command, because a
    /// connection pool may open it long before its first use.
    var isEstablished: Bool { client.isKnown }
    var isAnonymous: Bool { !client.isKnown }
    func reviewAccess() { client.reviewAccess() }

    func noteMissingTLS() {
        client.close(with: ErrorReply("ERR this port requires TLS: connect with rediss://, or redis-cli --tls"))
    }

    var needsTimer: Bool {
        client.calls.hasDelayed || fencedAt != nil || !isPlain && dispatcher.subscriptions.followsPrimaries
            || client.queue.refusesNewCommands
    }

    func endStalledCalls(now: MonotonicTime) -> MonotonicTime {
        showActivity()
        client.calls.retryDelayed()
        if client.calls.hasPolls { client.wake() }
        client.queue.advance(to: client.meter.now)
        fencedAt == nil ? dispatcher.subscriptions.announceNewPrimaries() : advanceFence(now: now)
        let period = max(1, configuration.frameTimeoutMilliseconds)
        if let stall, now >= stall.deadline, receivedBytes < stall.receivedBytes {
            client.close(with: ErrorReply("LIMIT the rest of the command did not arrive in time"))
        } else if client.queue.count > 0, !client.queue.mayHaveCommand, now >= stall?.deadline ?? .zero {
            stall = (now + period, receivedBytes + max(1, configuration.leastBytesPerSecond * Int(period) / 1000))
        }
        // Round up to a multiple of the period, so that the loop checks all connections in one wake-up.
        return stall?.deadline ?? MonotonicTime(milliseconds: (now.milliseconds / period + 1) * period)
    }

    // MARK: Closing

    var hasOpenCalls: Bool { isBusy || canBeginCommand }
    var isOver: Bool {
        client.isClosing || hasInputEnded && !hasOpenCalls && !awaitsAnnouncement
            || (hasInputEnded || client.isDraining) && client.calls.isCommandWaiting
    }

    func setServing(_ isServing: Bool) {}

    /// The protocol has no GOAWAY, and closing an idle connection can cross the client's next command, whose outcome
    /// is then unknown. So such a connection is closed together with its next reply, or when the server exits.
    /// Sentinel subscribers cannot wait that long, so if the node has any, `SentinelFence` limits the wait.
    func beginDraining() {
        client.isDraining = true
        if hasOpenCalls { endInputOutsideTransaction() }
        if !dispatcher.subscriptions.isEmpty { hasInputEnded = true }
        guard !client.port.isForCluster, client.port.fence.closeIfSubscribed() else { return }
        let now = client.port.host.now
        fencedAt = now
        awaitsAnnouncement = dispatcher.subscriptions.followsPrimaries
        advanceFence(now: now)
    }

    /// Stops this connection once it is idle or overdue, and announces the new masters once all have stopped.
    private func advanceFence(now: MonotonicTime) {
        guard let fencedAt else { return }
        if !isBusy, now >= receivedAt + SentinelFence.idleMilliseconds { endInputOutsideTransaction() }
        if now >= fencedAt + SentinelFence.graceMilliseconds {
            hasInputEnded = true
            // Queued commands would otherwise wait for as long as the client does not read its replies.
            if hasUnsentOutput, !pipeline.isUnderWay, !client.isCommandUnderWay { client.close() }
        }
        if client.isClosing || hasInputEnded && !hasOpenCalls { fenceRegistration = nil }
        guard client.port.fence.isQuiesced else { return }
        dispatcher.subscriptions.announceNewPrimaries()
        awaitsAnnouncement = false
    }

    private func endInputOutsideTransaction() { if !dispatcher.isInTransaction { hasInputEnded = true } }

    /// Most clients look for another node only when they connect, so errors alone would keep them here.
    @inline(never)
    private func endInputIfCutOff() { if client.port.host.masters.isCutOff { endInputOutsideTransaction() } }

    func finishAfterEndOfInput() -> Bool {
        hasInputEnded = true
        return hasOpenCalls || client.replies.count > 0
    }

    func abort() {
        // Send no error while a command is running: the client would take it for that command's reply, although the
        // command may still succeed.
        // Redis refuses only new connections, and libraries recognize its error.
        let code = client.listing.hasRunCommand ? "LIMIT" : "ERR"
        let error = ErrorReply("\(code) max number of clients reached, or --max-connection-memory is exhausted")
        client.close(with: isBusy ? nil : error)
    }
}
