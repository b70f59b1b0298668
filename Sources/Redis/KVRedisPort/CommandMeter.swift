internal import KVCore
internal import KVEventLoop
internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// Makes each command of one connection a `ClientCall`, and ends that with the command's reply.
final class CommandMeter {
    /// The current command. In a batch it is the first one, until their replies arrive.
    private var call: ClientCall
    /// Whether that command has yet to be ended.
    private(set) var isOpen = false
    /// When the connection last made progress: the node answered a request, or the client was still reading replies.
    private(set) var progressAt = StopwatchTime.zero
    /// Whether the command waits because its caller has asked for that, as BLPOP does. Its age then means nothing.
    var isBlocked = false
    private var unreportedCount = 0
    private let meter: CallMeter
    private let authenticator: (any Authenticator)?

    init(_ context: SessionContext) {
        meter = context.meter
        authenticator = context.authenticator
        call = ClientCall(port: .redis, command: ClientCall.unknownCommand, connection: context.connection)
    }

    var now: StopwatchTime { meter.now }

    func noteProgress() { progressAt = meter.now }

    /// - Parameter command: nil if it is unknown.
    func begin(_ command: CommandInfo?, arrivedAt: StopwatchTime) {
        call.command = command?.number ?? ClientCall.unknownCommand
        call.arrivedAt = arrivedAt
        call.outcome = .ok
        isOpen = true
        isBlocked = false
    }

    /// The current command, for a request to the node. If the connection has made progress since the command arrived,
    /// its client has no reason to give up, so the timeout begins now.
    func call(timeoutMilliseconds: UInt32) -> ClientCall {
        if isBlocked { return backgroundCall(timeoutMilliseconds: timeoutMilliseconds) }
        var call = call
        call.startedAt = call.arrivedAt <= progressAt ? meter.now : call.arrivedAt
        call.timeoutMilliseconds = timeoutMilliseconds
        return call
    }

    /// A call without an age, as for a subscription's request.
    func backgroundCall(timeoutMilliseconds: UInt32) -> ClientCall {
        ClientCall(
            port: .redis,
            command: call.command,
            connection: call.connection,
            timeoutMilliseconds: timeoutMilliseconds
        )
    }

    /// Notes the command's reply, or a part of it. The first error is the outcome.
    @inline(__always)
    func note(reply: Bytes) { if reply.first == UInt8(ascii: "-") { fail(CallOutcome(redisError: reply.dropFirst())) } }

    func fail(_ outcome: CallOutcome) { if call.outcome == .ok { call.outcome = outcome } }

    /// Forgets the current command, which stays in the queue for another attempt.
    func putBack() { isOpen = false }

    /// Counts the current command, as of the last `noteProgress`.
    func end() {
        meter.end(call, now: progressAt)
        isOpen = false
        unreportedCount += 1
    }

    /// Shows the current command in CLIENT LIST, although it has not ended.
    func showCurrent(of client: Client) {
        report(to: client)
        client.listing.note(0, last: call.command, database: client.database, at: now)
    }

    /// Adds the commands that have ended since the last call to the counts that other threads read.
    func report(to client: Client) {
        guard unreportedCount > 0 else { return }
        let count = exchange(&unreportedCount, with: 0)
        client.port.statistics.commands.wrappingAdd(count, ordering: .relaxed)
        client.listing.note(count, last: call.command, database: client.database, at: progressAt)
        authenticator?.count(calls: count, on: call.connection)
    }
}
