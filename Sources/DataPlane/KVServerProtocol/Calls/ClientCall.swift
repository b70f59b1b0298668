package import KVCore
package import KVWire

/// One call as its caller sees it, from the arrival of its bytes to its reply: a native request, a gRPC call or a Redis
/// command. Each request that is made for it carries it. Deadlines, shedding, metrics and the slow log read it.
package struct ClientCall: BitwiseCopyable, Sendable {
    package enum Port: UInt8, Sendable, BitwiseCopyable {
        case native, grpc, redis
        /// Another node's request. If it forwards a call, that node counts it.
        case peer
    }

    /// The time of a call that has no age, because no socket has brought it.
    package static var undated: StopwatchTime { StopwatchTime(nanoseconds: .max) }
    /// The `command` of a call that the port does not know.
    package static var unknownCommand: UInt16 { .max }

    /// The number of the connection, by which the node knows the caller.
    package var connection: UInt64
    /// The earliest time at which the bytes can have reached this machine. The call's latency counts from here.
    package var arrivedAt: StopwatchTime
    /// When the timeout began. That is later than `arrivedAt` for a Redis command that has waited for the earlier ones
    /// of its connection.
    package var startedAt: StopwatchTime
    /// How long the caller will wait, or 0 if it has set no timeout.
    package var timeoutMilliseconds: UInt32
    /// The number of the method, or of the Redis command.
    package var command: UInt16
    package var port: Port
    package var outcome = CallOutcome.ok

    package init(
        port: Port,
        command: UInt16,
        connection: UInt64,
        arrivedAt: StopwatchTime = undated,
        timeoutMilliseconds: UInt32 = 0
    ) {
        self.port = port
        self.command = command
        self.connection = connection
        self.arrivedAt = arrivedAt
        startedAt = arrivedAt
        self.timeoutMilliseconds = timeoutMilliseconds
    }

    /// Whether the call has waited behind others of its connection, whose replies the caller has been getting.
    package var isPipelined: Bool { startedAt > arrivedAt }

    /// How much of its timeout the call has used.
    package func waitedMilliseconds(now: StopwatchTime) -> UInt64 { now.nanoseconds(since: startedAt) / 1_000_000 }
}

/// How a call has ended: a status of gRPC, or the code of a Redis error.
package struct CallOutcome: BitwiseCopyable, Sendable, Equatable {
    private static let redisCodes = [
        "ERR", "TRYAGAIN", "INDETERMINATE", "OOM", "NOPERM", "NOAUTH", "WRONGPASS", "WRONGTYPE", "CROSSSLOT",
        "NOSCRIPT", "EXECABORT", "LIMIT",
    ]
    /// The names of all outcomes, by `index`.
    static let names = StatusCode.allCases.map(\.name) + redisCodes

    let index: UInt8

    package static var ok: CallOutcome { CallOutcome(index: 0) }

    private init(index: UInt8) { self.index = index }

    package init(_ code: StatusCode) { index = code.rawValue }

    /// The status of the RESPONSE frame at this address.
    package init(ofFrame frame: UnsafeRawPointer) {
        index = UInt8(truncatingIfNeeded: FrameHeader(reading: frame).code)
    }

    /// A code that a script has made up counts as `ERR`.
    /// - Parameter text: the reply, without its leading `-`.
    package init(redisError text: some Collection<UInt8>) {
        let code = text.prefix { $0 > UInt8(ascii: " ") }
        index = UInt8(StatusCode.allCases.count + (Self.redisCodes.firstIndex { $0.utf8.elementsEqual(code) } ?? 0))
    }
}
