internal import KVCore
internal import KVEventLoop
internal import KVHistory
internal import KVMetadata
internal import KVNode
import KVReplica
import KVServerProtocol
internal import KVShardMap
internal import KVWire

/// The far end of a connection to a port with a protocol of its own. It also sees what the port asks of its node.
protocol PortPeer: AnyObject {
    func serverSends(_ bytes: [UInt8])
    func serverCloses()
    /// `handle` lets the node take the port's request with this id.
    func nodeTakes(_ requestID: UInt32, handle: () -> Void)
    func nodeAnswers(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer)
}

/// One event loop of a simulated process. It stands in for the sockets and the scheduler of KVEventLoop: the bytes of
/// a connection go to the server's own `ServerConnection` or `PortSession`.
package final class SimulatedLoop: @unchecked Sendable {
    /// How the bytes of a request reach the server.
    package enum Delivery {
        case whole
        /// In random pieces, but all at once.
        case split
        /// In random pieces, of which the last may wait some milliseconds for the connection's next request.
        case pipelined
        /// Together with all requests that are written at the same moment.
        case inBurst
    }

    private final class NativeConnection {
        var state: ServerConnection
        /// The bytes that the server has not consumed. It has read the first `readCount` of them.
        var input = Preface.bytes
        var readCount = 0
        /// When the first byte of `input` reached the machine.
        var arrivedAt: StopwatchTime
        let acceptedAt: StopwatchTime
        var challenge: [UInt8] = []
        var lastRequest: UInt32 = 0
        var waiting: [UInt32: (FrameHeader, [UInt8]) -> Void] = [:]

        init(number: UInt64, limit: RequestLimit, now: StopwatchTime) {
            state = ServerConnection(limit: limit, number: number)
            arrivedAt = now
            acceptedAt = now
        }
    }

    private final class PortConnection {
        let session: any PortSession
        let peer: any PortPeer
        /// The responses that have come while the session was not being served.
        var lateFrames: [UInt8] = []

        init(_ session: any PortSession, _ peer: any PortPeer) {
            self.session = session
            self.peer = peer
        }
    }

    private static let configuration = ServerConfiguration(listeners: [])
    private static let clientAddress = "10.0.0.1"
    private static let longestPauseMilliseconds = 8

    let handler: NodeHandler
    private let environment: any NodeEnvironment
    private let batchSize: Int
    private let mailbox = Mailbox()
    private let output = OutputBuffer()
    private let sessions = SessionLoop()
    /// Decides how requests are split and batched.
    var random: SeededRandom
    private var natives: [UInt64: NativeConnection] = [:]
    private var ports: [UInt64: PortConnection] = [:]
    private var isDraining = false
    /// When it runs its next pass, by the steady clock.
    private var nextPass = MonotonicTime.max

    init(_ node: Node, _ rules: AccessRules?, _ environment: any NodeEnvironment, batchSize: Int, seed: UInt64) {
        self.environment = environment
        self.batchSize = batchSize
        random = SeededRandom(seed: seed)
        handler = node.makeHandler(sink: mailbox, rules: rules)
        mailbox.loop = self
    }

    /// The process has ended. What waits refers to the whole cluster, and would keep it in memory.
    func forget() {
        for connection in natives.values { connection.waiting = [:] }
        natives = [:]
        ports = [:]
        mailbox.loop = nil
    }

    // MARK: Native connections

    /// The challenge in the server's HELLO.
    func challenge(on number: UInt64) -> [UInt8] { native(number).challenge }

    func hasAccepted(_ number: UInt64, before time: StopwatchTime) -> Bool {
        natives[number].map { $0.acceptedAt < time } ?? false
    }

    /// Writes a request to a connection, and opens that if necessary. `take` gets the response.
    /// - Parameter arrivedAt: when the request reached the machine, whose process may have hung since.
    func write(
        _ header: FrameHeader,
        _ payload: [UInt8],
        on number: UInt64,
        _ delivery: Delivery,
        arrivedAt: StopwatchTime,
        _ take: @escaping (FrameHeader, [UInt8]) -> Void
    ) {
        let connection = native(number)
        if connection.input.isEmpty { connection.arrivedAt = arrivedAt }
        connection.lastRequest += 1
        connection.waiting[connection.lastRequest] = take
        var header = header
        header.requestID = connection.lastRequest
        withUnsafeTemporaryAllocation(byteCount: FrameHeader.byteCount, alignment: 8) { bytes in
            header.write(to: bytes.baseAddress!)
            connection.input += bytes
        }
        connection.input += payload
        while delivery == .split || delivery == .pipelined, random.chance(0.25) {
            let unread = connection.input.count - connection.readCount
            if unread > 1 { read(random.number(1...unread - 1), of: connection) }
        }
        let waits = delivery == .inBurst || delivery == .pipelined && random.chance(0.2)
        guard waits else { return read(.max, of: connection) }
        environment.after(milliseconds: UInt64(random.number(0...Self.longestPauseMilliseconds))) { [unowned self] in
            if let connection = natives[number] { read(.max, of: connection) }
        }
    }

    /// The client half-closes a connection, which ends the waits of its requests.
    func hangUp(_ number: UInt64) {
        handler.stoppedSending(connection: number)
        planPass()
    }

    private func native(_ number: UInt64) -> NativeConnection {
        natives[number] ?? open(number, ageMilliseconds: 0, probe: nil)
    }

    /// Accepts a connection that the kernel established some time ago.
    func acceptNative(_ number: UInt64, ageMilliseconds: UInt64, probe: any ConnectionProbe) {
        _ = open(number, ageMilliseconds: ageMilliseconds, probe: probe)
    }

    private func open(_ number: UInt64, ageMilliseconds: UInt64, probe: (any ConnectionProbe)?) -> NativeConnection {
        let limit = Self.configuration.requestLimit
        let connection = NativeConnection(number: number, limit: limit, now: environment.stopwatch)
        connection.state.batchSize = batchSize
        natives[number] = connection
        handler.beginPass(now: environment.now)
        handler.accepted(connection: number, from: Self.clientAddress, ageMilliseconds: ageMilliseconds, probe: probe)
        read(.max, of: connection)
        return connection
    }

    /// The server reads up to so many more bytes, and answers the complete frames.
    private func read(_ count: Int, of connection: NativeConnection) {
        guard connection.readCount < connection.input.count else { return }
        connection.readCount += min(count, connection.input.count - connection.readCount)
        handler.beginPass(now: environment.now)
        connection.state.arrivedAt = connection.arrivedAt
        var responses: [UInt8] = []
        while connection.readCount > 0 {
            output.clear()
            let input = exchange(&connection.input, with: [])
            let progress = input.withUnsafeBytes { answer(.init(rebasing: $0[..<connection.readCount]), connection) }
            precondition(!progress.closes, "a server closes the connection of a well-formed request")
            connection.input = Array(input[progress.consumed...]) + connection.input
            connection.readCount -= progress.consumed
            responses += output.bytes
            if progress.bytesNeeded > 0 { break }
        }
        planPass()
        deliver(responses, to: connection)
    }

    private func answer(_ bytes: UnsafeRawBufferPointer, _ connection: NativeConnection) -> ServerConnection.Progress {
        let now = environment.now
        // A low limit ends a batch after its first response.
        let limit = random.chance(0.1) ? 1 : Self.configuration.outputLimitBytes
        var progress = connection.state.receive(bytes, handler: handler, now: now, outputLimit: limit, output: output)
        connection.state.lateBytes = 0
        guard progress.awaitsTurn else { return progress }
        let rest = UnsafeRawBufferPointer(rebasing: bytes[progress.consumed...])
        let own = OutputBuffer(capacity: 1 << 10)
        let begun = connection.state.begin(rest, handler: handler, now: now, output: own)
        while begun.rest?.step(now: now, output: own) == false {}
        output.append(own.bytes)
        progress.consumed += begun.consumed
        return progress
    }

    private func deliver(_ frames: [UInt8], to connection: NativeConnection) {
        Self.forEachFrame(of: frames) { header, payload in
            if header.type == FrameType.hello.rawValue {
                connection.challenge = try! Hello(decoding: payload).challenge
            } else if let take = connection.waiting.removeValue(forKey: header.requestID) {
                take(header, Array(payload))
            } else {
                preconditionFailure("a server answers each request once")
            }
        }
    }

    private static func forEachFrame(of frames: [UInt8], _ body: (FrameHeader, UnsafeRawBufferPointer) -> Void) {
        frames.withUnsafeBytes { bytes in
            var rest = bytes
            while !rest.isEmpty {
                guard case .frame(let header, let payload) = FrameParser.next(rest, maxPayloadBytes: 1 << 30) else {
                    preconditionFailure("a server answers with frames")
                }
                rest = UnsafeRawBufferPointer(rebasing: rest[(FrameHeader.byteCount + payload.count)...])
                body(header, payload)
            }
        }
    }

    // MARK: Connections of other protocols

    func accept(
        _ peer: any PortPeer,
        as number: UInt64,
        at port: some Port,
        ageMilliseconds: UInt64 = 0,
        probe: (any ConnectionProbe)? = nil
    ) {
        handler.beginPass(now: environment.now)
        handler.accepted(connection: number, from: Self.clientAddress, ageMilliseconds: ageMilliseconds, probe: probe)
        let context = SessionContext(
            connection: number,
            address: Self.clientAddress,
            authenticator: handler.authenticator,
            meter: handler.meter,
            loop: sessions
        )
        let session = port.makeSession(context, configuration: Self.configuration)
        if isDraining { session.beginDraining() }
        ports[number] = PortConnection(session, peer)
    }

    func receive(_ bytes: [UInt8], on number: UInt64, arrivedAt: StopwatchTime) {
        guard let connection = ports[number] else { return }
        let arrival = Arrival(time: arrivedAt, hasMore: false)
        bytes.withUnsafeBytes { connection.session.receive($0, arrival, now: environment.now) }
        serve(number)
    }

    func awaitsTimer(_ number: UInt64) -> Bool { ports[number]?.session.needsTimer == true }

    func close(_ number: UInt64) {
        guard ports.removeValue(forKey: number) != nil else { return }
        handler.ended(connection: number)
        planPass()
    }

    /// Lets a session and the handler work, until the session waits for its client or for a response.
    private func serve(_ number: UInt64) {
        guard let connection = ports[number] else { return }
        let session = connection.session
        handler.beginPass(now: environment.now)
        var hasMore = true
        while hasMore, !session.isOver {
            let frames = exchange(&connection.lateFrames, with: [])
            Self.forEachFrame(of: frames, connection.peer.nodeAnswers)
            frames.withUnsafeBytes(session.deliver)
            handleRequest(of: connection)
            for id in session.takeCancelled() { handler.cancel(id, of: number) }
            output.clear()
            hasMore = session.write(to: output, limit: .max) || !connection.lateFrames.isEmpty
            if output.count > 0 { connection.peer.serverSends(Array(output.bytes)) }
        }
        planPass()
        guard session.isOver else { return }
        connection.peer.serverCloses()
        close(number)
    }

    private func handleRequest(of connection: PortConnection) {
        let now = environment.now
        withUnsafeTemporaryAllocation(of: RequestFrame.self, capacity: 1) { requests in
            guard connection.session.peekRequests(into: requests, now: now, turn: .endless) == 1 else { return }
            handle(UnsafeBufferPointer(requests), of: connection, now: now)
            connection.session.removeRequests(1)
        }
    }

    /// - Parameter requests: exactly one request.
    private func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        of connection: PortConnection,
        now: MonotonicTime
    ) {
        output.clear()
        connection.peer.nodeTakes(requests[0].requestID) {
            if requests[0].method.isShort {
                _ = handler.handle(requests, now: now, outputLimit: .max, output: output)
            } else {
                let rest = handler.begin(requests[0], now: now, output: output)
                while rest?.step(now: now, output: output) == false {}
            }
        }
        connection.lateFrames += output.bytes
    }

    private func runErrands() {
        while let errand = sessions.takeErrand() {
            switch errand {
            case .run(let work): work()
            case .wake(let number):
                guard let connection = ports[number] else { continue }
                if let request = connection.session.takeSharedRequest() {
                    [request].withUnsafeBufferPointer { handle($0, of: connection, now: environment.now) }
                }
                for id in connection.session.takeCancelled() { handler.cancel(id, of: number) }
                serve(number)
            }
        }
    }

    // MARK: Passes

    /// Does the loop's share of the background work, and runs the timers of its sessions.
    func maintain() {
        // A sweep that is behind goes on at once. Time must pass all the same.
        for _ in 1...100 { if handler.maintain(now: environment.now) > 0 { break } }
        for number in ports.filter(\.value.session.needsTimer).keys.sorted() {
            _ = ports[number]?.session.endStalledCalls(now: environment.now)
            serve(number)
        }
    }

    /// The second phase of a drain: all waits end, and the sessions let their clients go.
    func beginDraining() {
        isDraining = true
        handler.beginDraining()
        for number in ports.keys.sorted() {
            ports[number]?.session.beginDraining()
            serve(number)
        }
        planPass()
    }

    /// The loop ends a pass, after all that is due at that moment.
    func planPass(in milliseconds: UInt64 = 0) {
        let time = environment.now + milliseconds
        guard time < nextPass else { return }
        nextPass = time
        // The environment runs nothing for a process that has ended.
        environment.after(milliseconds: milliseconds) { [unowned self] in endPass(time) }
    }

    private func endPass(_ time: MonotonicTime) {
        guard time == nextPass else { return }
        handler.beginPass(now: environment.now)
        runErrands()
        nextPass = .max
        let wait = handler.endPass(now: environment.now)
        // Time must go on, also for a handler that always has work. Each tick brings a pass.
        if wait < 60 { planPass(in: UInt64(max(1, wait))) }
    }

    fileprivate func take(_ answer: DeferredResponse) {
        if let connection = natives[answer.connection] { return deliver(answer.frames, to: connection) }
        guard let connection = ports[answer.connection] else { return }
        connection.lateFrames += answer.frames
        environment.after(milliseconds: 0) { [unowned self] in serve(answer.connection) }
    }
}

/// Takes the responses that a handler gives after their batch.
private final class Mailbox: DeferredResponseSink, @unchecked Sendable {
    unowned var loop: SimulatedLoop?

    func wake() { loop?.planPass() }

    func send(_ answer: DeferredResponse) { loop?.take(answer) }
}
