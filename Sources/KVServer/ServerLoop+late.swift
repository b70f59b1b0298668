internal import KVWire

extension ServerLoop {
    /// Sends the answers that were not ready when their batches were over; all that a connection gets in one go.
    mutating func sendLateAnswers() {
        let answers = mailbox.takeLateAnswers().sorted { $0.connection < $1.connection }
        var next = 0
        while next < answers.count {
            let number = answers[next].connection
            let connection = connectionsByNumber[number]
            var count = 0
            while next < answers.count, answers[next].connection == number {
                if connection != nil { answers[next].frames.withUnsafeBytes { output.append($0) } }
                count += answers[next].count
                next += 1
            }
            guard let connection else { continue }
            settleDebt(of: connection, answers: count)
            // Behind the last frame of a connection that ends, no other one can follow.
            if connection.pointee.phase == .open { finish(connection) } else { output.clear() }
        }
    }

    /// What a request costs beside its bytes while others have a part in its answer.
    private static let owedRequestBytes = 512

    /// Requests were taken whose answers come later.
    /// - Parameter bytes: of the requests, and of the records that they hold.
    func owe(_ connection: Connection.Pointer, answers: Int, bytes: Int) {
        connection.pointee.owedBytes += bytes + answers * Self.owedRequestBytes
    }

    /// `finish` where the client may be owed so much that it counts.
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
