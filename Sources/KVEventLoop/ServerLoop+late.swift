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

    /// Requests were taken whose answers come later.
    /// - Parameter lateBytes: of the records that the requests hold.
    func owe(
        _ connection: Connection.Pointer,
        answers: Int,
        to requests: UnsafeRawBufferPointer,
        lateBytes: Int,
        _ handler: some RequestHandler
    ) {
        guard requests.count >= FrameHeader.byteCount else { return }
        let method = Method(rawValue: FrameHeader(reading: requests.baseAddress!).code)
        // Other answers wait for a node's Stores, so their connection is always read. It carries nothing else.
        if method == .store && handler.isMember(connection: connection.pointee.protocolState.number) { return }
        owe(connection, answers: answers, bytes: requests.count + lateBytes, beginningWith: method)
    }

    /// Watches and locks may wait for long, and must not pause their connection.
    /// - Parameter bytes: of the requests, and of the records that they hold.
    func owe(_ connection: Connection.Pointer, answers: Int, bytes: Int, beginningWith method: Method? = nil) {
        if method != .watch, method != .lock { connection.pointee.debts.add(count: answers, bytes: bytes) }
    }

    private func settleDebt(of connection: Connection.Pointer, answers: Int) {
        connection.pointee.protocolState.owedCount = max(0, connection.pointee.protocolState.owedCount - answers)
        connection.pointee.debts.settle(count: answers)
    }
}
