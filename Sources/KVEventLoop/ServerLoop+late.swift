internal import KVWire

extension ServerLoop {
    /// Sends the answers that were not ready when their batches were over; all that a connection gets in one write.
    mutating func sendLateAnswers() {
        let late = mailbox.lateFrames
        defer { late.removeAll() }
        if mailbox.hasLateAnswers {
            for answer in mailbox.takeLateAnswers() {
                answer.frames.withUnsafeBytes { late.append($0, to: answer.connection) }
            }
        }
        late.sort()
        var next = 0
        while next < late.runs.count {
            let number = late.runs[next].connection
            let connection = connectionsByNumber[number]
            var count = 0
            while next < late.runs.count, late.runs[next].connection == number {
                let run = late.runs[next]
                if connection != nil { output.append(.init(rebasing: late.bytes.bytes[run.start..<run.end])) }
                count += run.count
                next += 1
            }
            guard let connection else { continue }
            settleDebt(of: connection, answers: count)
            // Behind the last frame of a connection that ends, no other one can follow.
            if connection.pointee.phase != .open {
                output.clear()
            } else if let session = connection.pointee.session {
                finish(connection, session)
            } else {
                finish(connection)
            }
        }
    }

    /// The memory of a request that waits for a late answer, in addition to its bytes.
    private static let owedRequestBytes = 512

    /// Requests were taken whose answers come later.
    /// - Parameter lateBytes: of the records that the requests hold.
    func owe(
        _ connection: Connection.Pointer,
        answers: Int,
        to requests: UnsafeRawBufferPointer,
        lateBytes: Int,
        _ handler: some RequestHandler
    ) {
        // Other answers wait for a node's Stores, so their connection is always read. It carries nothing else.
        let isStore =
            requests.count >= FrameHeader.byteCount
            && FrameHeader(reading: requests.baseAddress!).code == Method.store.rawValue
        if isStore && handler.isMember(connection: connection.pointee.protocolState.number) { return }
        owe(connection, answers: answers, bytes: requests.count + lateBytes)
    }

    /// - Parameter bytes: of the requests, and of the records that they hold.
    func owe(_ connection: Connection.Pointer, answers: Int, bytes: Int) {
        connection.pointee.owedBytes += bytes + answers * Self.owedRequestBytes
    }

    /// `finish` for a connection whose pending answers may count against the budget.
    mutating func finishOwing(_ connection: Connection.Pointer) {
        guard connection.pointee.owedBytes > ServerConfiguration.freeOwedBytes else { return finish(connection) }
        guard sendOutput(connection) else { return }
        guard chargeMemory(of: connection) else { return endForMemory(connection) }
        settle(connection)
    }

    private func settleDebt(of connection: Connection.Pointer, answers: Int) {
        let owed = connection.pointee.protocolState.owedCount
        connection.pointee.protocolState.owedCount = max(0, owed - answers)
        // Which of the requests were the large ones is not known.
        connection.pointee.owedBytes = owed > answers ? connection.pointee.owedBytes / owed * (owed - answers) : 0
    }
}
