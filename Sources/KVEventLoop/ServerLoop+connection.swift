internal import CLinux
internal import Glibc
internal import KVCore
internal import KVWire

extension ServerLoop {
    /// A frame longer than this is read straight into its connection's own memory.
    private static let largeFrameBytes = 64 << 10
    /// A rest longer than this is not copied back and forth with each read.
    private static let smallRestBytes = 4096

    /// One pass of a connection that has something to read, or room to write.
    mutating func handle(_ connection: Connection.Pointer, events: UInt32, handler: some RequestHandler) {
        if let session = connection.pointee.session {
            handle(connection, session, events: events, handler: handler)
        } else if connection.pointee.interest != Epoll.readable {
            if events & Epoll.broken != 0 { return close(connection) }
            // The connection has begun to wait for its turn since this event.
            if connection.pointee.interest == Epoll.none { return }
            guard sendRest(connection) else { return }
            let isReady = connection.pointee.output.isEmpty && !connection.pointee.awaitsTurn
            if isReady && connection.pointee.hasWaitingFrames { return handleWaiting(connection, handler: handler) }
            settle(connection)
        } else if connection.pointee.phase == .lingering {
            if receive(connection, into: readBuffer, handler: handler) != nil { return }
        } else if connection.pointee.isAnonymous && staysAnonymous(connection, handler) {
            readAnonymous(connection, handler: handler)
        } else if readsDirectly(connection) {
            readLargeFrame(connection, handler: handler)
        } else {
            read(connection, handler: handler)
        }
    }

    // MARK: Reading

    private func readsDirectly(_ connection: Connection.Pointer) -> Bool {
        let held = connection.pointee.input.count
        return held >= FrameHeader.byteCount
            && (connection.pointee.bytesNeeded > Self.largeFrameBytes || held > Self.smallRestBytes)
    }

    /// Reads into the connection's own memory, which grows as bytes arrive: a header alone gets none.
    private mutating func readLargeFrame(_ connection: Connection.Pointer, handler: some RequestHandler) {
        connection.pointee.isOfNode = handler.isMember(connection: connection.pointee.protocolState.number)
        let needed = connection.pointee.bytesNeeded
        let held = connection.pointee.input.count
        let slack = connection.pointee.tls == nil ? 0 : TLSLayer.slackBytes
        if connection.pointee.input.room.count <= slack {
            connection.pointee.input.reserve(min(needed, max(2 * held, Self.largeFrameBytes)) + slack)
        }
        guard chargeMemory(of: connection) else { return endForMemory(connection) }
        let room = connection.pointee.input.room
        let wanted = UnsafeMutableRawBufferPointer(rebasing: room[..<min(room.count, needed - held + slack)])
        guard let arrived = receive(connection, into: wanted, handler: handler) else { return }
        connection.pointee.input.commit(arrived)
        if connection.pointee.input.count < needed {
            extend(connection, for: arrived, stallTimeout: configuration.frameTimeoutMilliseconds)
        } else {
            handleWaiting(connection, handler: handler)
        }
    }

    /// Handles what the connection's own memory holds.
    mutating func handleWaiting(_ connection: Connection.Pointer, handler: some RequestHandler) {
        let isAnonymous = connection.pointee.isAnonymous
        let limit = isAnonymous ? Self.anonymousRequests : configuration.maxRequestsPerTurn
        let progress = answer(connection.pointee.input.bytes, of: connection, requestLimit: limit, handler: handler)
        if isAnonymous { _ = staysAnonymous(connection, handler) }
        connection.pointee.input.consume(progress.consumed)
        if progress.consumed > 0 { beginFrame(connection) }
        finish(connection, progress)
    }

    /// Returns how many bytes arrived, at least 1; nil = none, or the connection is closed now.
    mutating func receive(
        _ connection: Connection.Pointer,
        into room: UnsafeMutableRawBufferPointer,
        handler: some RequestHandler
    ) -> Int? {
        let count =
            connection.pointee.tls == nil
            ? linux_receive(connection.pointee.socket, room.baseAddress, room.count)
            : receiveSecurely(connection, into: room, handler: handler)
        if count > 0 {
            connection.pointee.readAt = eventsCameAt
            return count
        }
        if count == 0, let session = connection.pointee.session,
            session.finishAfterEndOfInput() || !connection.pointee.output.isEmpty
        {
            finish(connection, session)
        } else if count == 0 && connection.pointee.protocolState.owedCount > 0 && connection.pointee.phase == .open {
            connection.pointee.hasEnded = true
            handler.stoppedSending(connection: connection.pointee.protocolState.number)
            settle(connection)
        } else if count == 0 || !Self.isTemporary(errno) {
            close(connection)
        }
        return nil
    }

    // MARK: Answering

    mutating func answer(
        _ bytes: UnsafeRawBufferPointer,
        of connection: Connection.Pointer,
        requestLimit: Int,
        handler: some RequestHandler
    ) -> ServerConnection.Progress {
        // Read the clock after the bytes, so that a request sent after a deadline sees that deadline as passed.
        let now = clock.now
        connection.pointee.protocolState.refusedTimeout = refusedTimeout(readAt: connection.pointee.readAt, now: now)
        let owedCount = connection.pointee.protocolState.owedCount
        let progress = connection.pointee.protocolState.receive(
            bytes,
            handler: handler,
            now: now,
            requestLimit: requestLimit,
            outputLimit: configuration.outputLimitBytes,
            output: output
        )
        let answers = connection.pointee.protocolState.owedCount - owedCount
        if answers > 0 {
            let lateBytes = exchange(&connection.pointee.protocolState.lateBytes, with: 0)
            let requests = UnsafeRawBufferPointer(rebasing: bytes[..<progress.consumed])
            owe(connection, answers: answers, to: requests, lateBytes: lateBytes, handler)
        }
        return progress
    }

    /// Of the requests read at `readAt`, those with a timeout up to the returned value are shed. It reads the monotonic
    /// clock only if they may have waited, in this pass or since an earlier one.
    mutating func refusedTimeout(readAt: BusyTime, now: MonotonicTime) -> UInt32 {
        if firstReadAt == .zero { firstReadAt = now }
        if now == firstReadAt && readAt == clock.busy { return 0 }
        // The clock counts whole milliseconds, so a difference of one may mean almost no time.
        isOverdue = now.milliseconds(since: firstReadAt) >= (mailbox.hasLateAnswers ? 1 : 2)
        let busy = clock.busyNow
        return queue.refusedTimeout(waited: busy.milliseconds(since: readAt), now: busy)
    }

    mutating func finish(_ connection: Connection.Pointer, _ progress: ServerConnection.Progress) {
        connection.pointee.bytesNeeded = progress.bytesNeeded
        connection.pointee.awaitsTurn = progress.awaitsTurn
        if progress.closes { connection.pointee.phase = .closing }
        finish(connection)
    }

    /// Sends its answers.
    mutating func finish(_ connection: Connection.Pointer) {
        guard sendOutput(connection), !connection.pointee.isAtRest || connection.pointee.isPaused else { return }
        guard chargeMemory(of: connection) else { return endForMemory(connection) }
        settle(connection)
    }

    /// Registers the connection for what it waits for now, and sets its deadline.
    mutating func settle(_ connection: Connection.Pointer) {
        if connection.pointee.hasEnded, connection.pointee.phase == .open,
            connection.pointee.protocolState.owedCount == 0
        {
            dropSession(of: connection)
        }
        let hasUnsent = !connection.pointee.output.isEmpty
        if connection.pointee.phase == .closing && !hasUnsent {
            shutdown(connection.pointee.socket, Int32(SHUT_WR))
            connection.pointee.phase = .lingering
            connection.pointee.input.clear()
            _ = chargeMemory(of: connection)
            expect(connection, by: clock.passStart + configuration.lingerMilliseconds)
        }
        let awaitsTurn = connection.pointee.awaitsTurn && !hasUnsent && connection.pointee.phase == .open
        if awaitsTurn { turns.append(connection) } else { turns.remove(connection) }
        let isPaused = connection.pointee.isPaused && !hasUnsent && connection.pointee.phase == .open
        var wanted =
            awaitsTurn || isPaused
            ? Epoll.none
            : hasUnsent || connection.pointee.hasWaitingFrames ? Epoll.writable : Epoll.readable
        if let session = connection.pointee.session, wanted != Epoll.none {
            let wantsInput = session.wantsInput(hasUnsentOutput: wanted == Epoll.writable)
            wanted = wanted & Epoll.writable | (wantsInput ? Epoll.readable : 0)
        }
        if wanted != connection.pointee.interest {
            if connection.pointee.interest == Epoll.readable { waitingCount += 1 }
            if wanted == Epoll.readable { waitingCount -= 1 }
            connection.pointee.interest = wanted
            let token = UInt64(UInt(bitPattern: connection))
            mailbox.epoll.modify(connection.pointee.socket, events: wanted, token: token)
        }
        if connection.pointee.phase == .lingering || !connection.pointee.protocolState.isEstablished { return }
        if connection.pointee.trial != .none { return advanceTrial(connection) }
        if hasUnsent {
            // Set when bytes move.
        } else if connection.pointee.hasEnded {
            expect(connection, by: clock.passStart + configuration.sendTimeoutMilliseconds)
        } else if connection.pointee.input.isEmpty || awaitsTurn || isPaused {
            connection.pointee.deadline = .zero
        } else {
            let isStuckSending = connection.pointee.hasWaitingFrames
            let stallTimeout =
                isStuckSending ? configuration.sendTimeoutMilliseconds : configuration.frameTimeoutMilliseconds
            extend(connection, for: 0, stallTimeout: stallTimeout)
        }
    }

    // MARK: Writing

    /// Sends the loop's output; what the socket does not take is kept. Returns false when the connection is closed.
    mutating func sendOutput(_ connection: Connection.Pointer) -> Bool {
        guard output.count > 0 else { return true }
        defer { output.clear() }
        var sent = 0
        // After unsent bytes there is no room.
        if connection.pointee.output.isEmpty {
            sent = transmit(output.bytes, connection)
            if sent == output.count { return true }
            if sent < 0 {
                guard Self.isTemporary(errno) else {
                    close(connection)
                    return false
                }
                sent = 0
            }
            connection.pointee.deadline = .zero
            extend(connection, for: 0, stallTimeout: configuration.sendTimeoutMilliseconds)
        }
        connection.pointee.output.append(from: output, skipping: sent)
        return true
    }

    /// Sends what the connection kept. Returns false when it is closed.
    mutating func sendRest(_ connection: Connection.Pointer) -> Bool {
        let bytes = connection.pointee.output.bytes
        guard bytes.count > 0 else { return true }
        let sent = transmit(bytes, connection)
        if sent > 0 {
            connection.pointee.output.consume(sent)
            // It waits for its client, not for this loop.
            if !connection.pointee.output.isEmpty { connection.pointee.readAt = clock.busy }
            _ = chargeMemory(of: connection)
            extend(connection, for: sent, stallTimeout: configuration.sendTimeoutMilliseconds)
        } else if sent < 0 && !Self.isTemporary(errno) {
            close(connection)
            return false
        }
        return true
    }

    @inline(__always)
    private mutating func transmit(_ bytes: UnsafeRawBufferPointer, _ connection: Connection.Pointer) -> Int {
        if connection.pointee.tls != nil { return transmitSecurely(bytes, connection) }
        return linux_send(connection.pointee.socket, bytes.baseAddress, bytes.count)
    }

    /// What is left of the input is another frame, with a deadline of its own.
    func beginFrame(_ connection: Connection.Pointer) {
        if connection.pointee.protocolState.isEstablished && connection.pointee.trial == .none {
            connection.pointee.deadline = .zero
        }
    }

    /// Extends a connection's deadline if it has transferred enough bytes since the deadline was set.
    private mutating func extend(_ connection: Connection.Pointer, for byteCount: Int, stallTimeout: UInt64) {
        if byteCount > 0 || connection.pointee.deadline == .zero { connection.pointee.movedAt = clock.passStart }
        connection.pointee.movedBytes += byteCount
        let least = configuration.leastBytesPerSecond * Int(stallTimeout) / 1000
        if connection.pointee.deadline > .zero && connection.pointee.movedBytes < max(1, least) { return }
        connection.pointee.movedBytes = 0
        expect(connection, by: clock.passStart + stallTimeout)
    }

    static func isTemporary(_ failure: Int32) -> Bool { failure == EAGAIN || failure == EINTR }
}
