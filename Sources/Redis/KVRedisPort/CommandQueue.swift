internal import KVCore
internal import KVEventLoop
internal import KVRedisCommands
internal import KVWire

/// The bytes of a connection's commands, from their arrival until they are answered.
final class CommandQueue {
    /// A pipeline of this size may have filled TCP's window, so that the client's machine holds more of it.
    private static var longBytes: Int { 32 << 10 }
    /// The time within which the rest of such a pipeline begins to arrive.
    private static var resumeNanoseconds: UInt64 { 500_000_000 }
    /// Allows for arrival times being estimated too early.
    private static var marginNanoseconds: UInt64 { 50_000_000 }

    private let buffer = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    /// It accepts more arguments than a node does, so that such a command gets an error and its connection stays open.
    private let parser = CommandParser(maxArguments: 1 << 20)
    private var start = 0
    private var progress = CommandParser.Progress()
    /// How many bytes must be queued before it is worth parsing the first command again.
    private var neededBytes = 1
    /// The number of bytes that have arrived since `refuseQueued`, or nil once all refused commands have been removed.
    private var bytesSinceRefusal: Int?
    /// Bytes that arrive before this time belong to a refused pipeline.
    private var refusesUntil = StopwatchTime.zero
    /// Whether a new command could still be mistaken for the rest of a refused pipeline.
    private(set) var refusesNewCommands = false
    /// Whether the last read has left bytes in the socket, and whether those belong to a refused pipeline.
    private var unread = (exists: false, isRefused: false)
    private var arrivals = ArrivalTimes()

    var bytes: Bytes { Bytes(start: buffer.base + start, count: count) }
    var count: Int { buffer.count - start }
    /// How many bytes have ever arrived, and how many of them precede the first command.
    var receivedBytes: Int { arrivals.byteCount }
    var removedBytes: Int { receivedBytes - count }
    var heldBytes: Int { buffer.chargedBytes + parser.extraBytes }
    var mayHaveCommand: Bool { count >= neededBytes }
    /// Whether the first command must be refused, because it was already queued when an earlier one failed on an
    /// unavailable shard.
    var isFirstRefused: Bool { bytesSinceRefusal != nil }

    func append(_ arrived: Bytes, _ arrival: Arrival) {
        arrivals.append(arrived.count, at: arrival.time, isFirst: !mayHaveCommand)
        if start > count { move(to: 0) }
        if buffer.capacity - buffer.count < arrived.count { makeRoom(for: arrived.count) }
        buffer.append(arrived)
        let isRefused = unread.isRefused || arrival.time < refusesUntil
        bytesSinceRefusal = isRefused ? 0 : bytesSinceRefusal.map { $0 + arrived.count }
        unread = (arrival.hasMore, arrival.hasMore && isRefused)
    }

    /// Grows towards the end of a long argument, so that it is not copied at each doubling. The room stays in
    /// proportion to the bytes that have arrived, and allows for some short arguments after it.
    @inline(never)
    private func makeRoom(for arrivedCount: Int) {
        guard case let missing = neededBytes - count, missing > arrivedCount else { return }
        _ = buffer.reserve(min(missing + OutputBuffer.sessionBytes, 3 * (count + arrivedCount)))
    }

    /// When the first so many bytes had arrived. Those before them must not be asked for afterwards.
    func arrivalTime(ofFirst length: Int) -> StopwatchTime { arrivals.time(before: count - length) }

    /// Refuses all commands that the client has sent so far, also those that the loop has not read yet.
    func refuseQueued(now: StopwatchTime) {
        // The failed command itself may be the first one.
        if count >= Self.longBytes, unread.exists || command(at: 0)?.length != count {
            refusesUntil = now.later(byNanoseconds: Self.resumeNanoseconds)
            refusesNewCommands = true
        }
        bytesSinceRefusal = count > 0 ? 0 : nil
        unread.isRefused = unread.exists
    }

    /// Clears `refusesNewCommands` once the rest of a refused pipeline has had time to arrive.
    func advance(to now: StopwatchTime) {
        if now >= refusesUntil.later(byNanoseconds: Self.marginNanoseconds) { refusesNewCommands = false }
    }

    /// Parses the first command. Its arguments are valid until the next call of any function.
    func first() -> CommandParser.Result {
        let result = bytes[0] == UInt8(ascii: "*") ? parser.parse(bytes, resuming: &progress) : translateInline()
        if case .incomplete(let needed) = result { neededBytes = needed }
        return result
    }

    /// Parses the command at a byte offset. Returns nil unless it is a complete, non-empty RESP array.
    func command(at offset: Int) -> (arguments: Arguments, length: Int)? {
        guard offset < count, case .complete(let arguments, let length) = parser.parse(bytes.part(offset..<count)),
            !arguments.isEmpty
        else { return nil }
        return (arguments, length)
    }

    func removeFirst(bytes removed: Int) {
        start += removed
        neededBytes = 1
        if let since = bytesSinceRefusal, count <= since { bytesSinceRefusal = nil }
        guard count == 0 else { return }
        // Parse an empty command, because the parser frees the memory of a long command only when it parses a short
        // one.
        if heldBytes > 0 { _ = parser.parse(Bytes(literal: "*0\r\n")) }
        buffer.clear()
        start = 0
    }

    /// Rewrites the inline (plain text) commands at the front as RESP arrays, up to one `Pipeline` batch of them.
    private func translateInline() -> CommandParser.Result {
        var arrays = [UInt8]()
        var length = 0
        for _ in 0..<Pipeline.maxCommands where length < count && bytes[length] != UInt8(ascii: "*") {
            let unsearched = bytes[length...].prefix(InlineCommand.maxBytes).dropFirst(length > 0 ? 0 : neededBytes - 1)
            guard let end = unsearched.firstIndex(of: UInt8(ascii: "\n")) else { break }
            guard let words = InlineCommand.words(of: bytes[length..<end]) else {
                if length > 0 { break }
                return .malformed("unbalanced quotes in request")
            }
            arrays += Command.encode(words)
            length = end + 1
        }
        guard length > 0 else {
            return count < InlineCommand.maxBytes
                ? .incomplete(needed: count + 1) : .malformed("too big inline request")
        }
        start += length
        neededBytes = 1
        if start < arrays.count { move(to: arrays.count) }
        start -= arrays.count
        (buffer.base + start).copyMemory(from: arrays, byteCount: arrays.count)
        return parser.parse(bytes)
    }

    private func move(to newStart: Int) {
        let count = count
        _ = buffer.reserve(newStart)
        buffer.commit(newStart)
        (buffer.base + newStart).copyMemory(from: buffer.base + start, byteCount: count)
        buffer.truncate(to: newStart + count)
        start = newStart
    }
}

/// When the bytes of a queue have arrived. A command counts from its last byte.
private struct ArrivalTimes {
    /// Beyond this number, further reads share the time of the last one.
    private static var maxReads: Int { 256 }

    private(set) var byteCount = 0
    private var oldest = StopwatchTime.zero
    /// The later reads, each with the number of bytes before it. Only a pipeline has any.
    private var later: [(start: Int, time: StopwatchTime)] = []

    /// - Parameter isFirst: whether no whole command is queued.
    @inline(__always)
    mutating func append(_ count: Int, at time: StopwatchTime, isFirst: Bool) {
        if isFirst {
            oldest = time
            if !later.isEmpty { later = [] }
        } else if later.count < Self.maxReads {
            later.append((byteCount, time))
        }
        byteCount += count
    }

    /// The time of the byte that `rest` others have followed. Earlier times are forgotten.
    @inline(__always)
    mutating func time(before rest: Int) -> StopwatchTime {
        while let next = later.first, next.start < byteCount - rest { oldest = later.removeFirst().time }
        return oldest
    }
}
