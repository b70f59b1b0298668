import KVLog
import KVWire
import Synchronization

/// Durable writes of one connection and one batch that wait for this node's disk alone. They are answered together,
/// so that a write needs no allocation of its own.
struct FlushGroup: Sendable {
    let connection: UInt64
    let method: Method
    /// When their batch began, if its answers are timed; otherwise 0.
    let start: UInt64
    /// Of their records in the log.
    let firstOrdinal: UInt64
    var lastOrdinal: UInt64 = 0
    var requestIDs: [UInt32] = []
}

/// The groups of one event loop, oldest first. The loop is woken once for all that a flush covers.
final class FlushQueue: Sendable {
    private let log: NodeLog
    private let appender: LogAppender
    private let answers: any LateAnswers
    private let meter: RequestMeter
    /// The log calls back for the first one.
    private let groups = Mutex<[FlushGroup]>([])

    init(log: NodeLog, answers: any LateAnswers, appender: LogAppender, meter: RequestMeter) {
        self.log = log
        self.appender = appender
        self.answers = answers
        self.meter = meter
    }

    func append(_ group: FlushGroup) {
        let isFirst = groups.withLock { groups in
            groups.append(group)
            return groups.count == 1
        }
        if isFirst { wait(for: group) }
    }

    private func wait(for group: FlushGroup) {
        log.whenDurable(appender, group.lastOrdinal) { self.answer(givesUp: !$0) }
    }

    /// - Parameter givesUp: the disk fails, and no group waits for it any longer.
    private func answer(givesUp: Bool) {
        let (done, next) = groups.withLock { groups in
            let done = Array(groups.prefix { givesUp || appender.durability(of: $0.lastOrdinal) != .pending })
            groups.removeFirst(done.count)
            return (done, groups.first)
        }
        if let next { wait(for: next) }
        var ready: [LateAnswer] = []
        for group in done {
            // If any of its records is lost, the first one counts as lost.
            guard appender.durability(of: group.lastOrdinal) == .durable,
                appender.durability(of: group.firstOrdinal) == .durable
            else {
                fail(group)
                continue
            }
            if group.start > 0 { for _ in group.requestIDs { meter.time(group.method, since: group.start) } }
            ready.append(LateAnswer(connection: group.connection, emptyResponsesTo: group.requestIDs))
        }
        answers.send(contentsOf: ready)
    }

    private func fail(_ group: FlushGroup) {
        for id in group.requestIDs {
            var address = ReplyAddress(answers: answers, connection: group.connection, requestID: id)
            address.observer = (meter, group.method, group.start)
            address.send(.notDurable)
        }
    }
}

extension NodeHandler {
    /// Answers a write with an empty response when its record is on the disk.
    func answerAfterFlush(_ request: UnsafePointer<RequestFrame>, ordinal: UInt64) {
        let (connection, method) = (request.pointee.connection, request.pointee.method)
        if progress.pointee.flushGroup?.connection != connection || progress.pointee.flushGroup?.method != method {
            closeFlushGroup()
            let start = progress.pointee.batchStart
            var group = FlushGroup(connection: connection, method: method, start: start, firstOrdinal: ordinal)
            group.requestIDs.reserveCapacity(ServerConnection.batchLimit)
            progress.pointee.flushGroup = group
        }
        progress.pointee.flushGroup!.lastOrdinal = ordinal
        progress.pointee.flushGroup!.requestIDs.append(request.pointee.requestID)
        progress.pointee.lateCount += 1
    }

    @inline(never)
    func closeFlushGroup() {
        if let group = progress.pointee.flushGroup.take() { flushQueue?.append(group) }
    }
}
