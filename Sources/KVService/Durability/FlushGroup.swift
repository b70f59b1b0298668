import KVLog
import KVWire

/// Durable writes of one connection and one batch that wait for this node's disk alone. They are answered together,
/// so that a write needs no allocation of its own.
struct FlushGroup: Sendable {
    let connection: UInt64
    let method: Method
    /// Of their records in the log.
    let firstOrdinal: UInt64
    var lastOrdinal: UInt64 = 0
    var requestIDs: [UInt32] = []
}

extension NodeHandler {
    /// Answers a write with an empty response when its record is on the disk.
    func answerAfterFlush(_ request: UnsafePointer<RequestFrame>, ordinal: UInt64) {
        let (connection, method) = (request.pointee.connection, request.pointee.method)
        if progress.pointee.flushGroup?.connection != connection || progress.pointee.flushGroup?.method != method {
            closeFlushGroup()
            progress.pointee.flushGroup = FlushGroup(connection: connection, method: method, firstOrdinal: ordinal)
        }
        progress.pointee.flushGroup!.lastOrdinal = ordinal
        progress.pointee.flushGroup!.requestIDs.append(request.pointee.requestID)
        progress.pointee.lateCount += 1
    }

    @inline(never)
    func closeFlushGroup() {
        guard let group = progress.pointee.flushGroup.take(), let appender else { return }
        let start = progress.pointee.batchStart
        node.log?.whenDurable(appender, group.lastOrdinal) { [answers, meter] isDurable in
            if isDurable && appender.durability(of: group.firstOrdinal) == .durable {
                if start > 0 { for _ in group.requestIDs { meter.time(group.method, since: start) } }
                return answers.send(LateAnswer(connection: group.connection, emptyResponsesTo: group.requestIDs))
            }
            for id in group.requestIDs {
                var address = ReplyAddress(answers: answers, connection: group.connection, requestID: id)
                address.observer = (meter, group.method, start)
                address.send(.notDurable)
            }
        }
    }
}
