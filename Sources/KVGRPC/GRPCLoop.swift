internal import CLinux
internal import Glibc
internal import KVServer
internal import KVWire
internal import Logging
internal import Synchronization

/// One thread of the gRPC port: waits for its clients' events, and handles each with one read, one batch of calls and
/// one write.
///
/// From a client that does not take its answers nothing more is read.
final class GRPCLoop {
    static let listenerToken: UInt64 = 0
    static let alarmToken: UInt64 = 1
    private static let firstNumber: UInt64 = 2
    private static let bufferBytes = 256 << 10
    /// An idle loop wakes this often.
    private static let longestWaitMilliseconds: UInt64 = 1000
    /// A listener that several loops wait for wakes one of them.
    private static let exclusive: UInt32 = 1 << 28
    /// How long nothing is accepted after the system was out of files or memory.
    private static let acceptPauseMilliseconds: UInt64 = 200
    /// How long an anonymous client may stay where there are too many clients, and how many too many there may be
    /// meanwhile.
    private static let (trialMilliseconds, excessConnections) = (UInt64(1000), 16)
    /// What a client can make OpenSSL and nghttp2 keep for its connection, by estimate.
    private static let libraryBytes = 128 << 10

    private let configuration: GRPCServer.Configuration
    private let listener: Listener
    private let epoll: Epoll
    private let mailbox: Mailbox
    private let gauges: Gauges
    let logger: Logger
    let handler: any RequestHandler
    private let callGuard: (any CallGuard)?
    private let executor: CallExecutor
    let clock = SteadyClock()
    let workspace: TLSWorkspace
    let input = UnsafeMutableRawBufferPointer.allocate(byteCount: bufferBytes, alignment: 64)
    private let output = OutputBuffer(capacity: bufferBytes)
    private(set) var clients: [UInt64: Client] = [:]
    private var lastNumber = firstNumber - 1
    private var isDraining = false
    /// When the listener is waited for again; nil = it is now.
    private var acceptsAgainAt: UInt64?

    init(
        configuration: GRPCServer.Configuration,
        listener: Listener,
        epoll: Epoll,
        mailbox: Mailbox,
        gauges: Gauges,
        handler: any RequestHandler,
        callGuard: (any CallGuard)?,
        executor: CallExecutor,
        logger: Logger
    ) {
        self.configuration = configuration
        workspace = TLSWorkspace(budgetBytes: configuration.budgetBytes, loopCount: configuration.threadCount)
        self.listener = listener
        self.epoll = epoll
        self.mailbox = mailbox
        self.gauges = gauges
        self.handler = handler
        self.callGuard = callGuard
        self.executor = executor
        self.logger = logger
    }

    deinit {
        input.deallocate()
        epoll.close()
    }

    /// Runs until the server stops.
    func run() {
        let events = UnsafeMutableBufferPointer<epoll_event>.allocate(capacity: 256)
        defer { events.deallocate() }
        listen()
        var nextMaintenance: UInt64 = 0
        var nextLook = clock.milliseconds + configuration.patienceMilliseconds
        while !gauges.isStopping.load(ordering: .acquiring) {
            let next = min(nextMaintenance, nextLook, acceptsAgainAt ?? .max)
            let wait = next - min(next, clock.milliseconds)
            let count = epoll.wait(events, timeoutMilliseconds: Int(min(wait, Self.longestWaitMilliseconds)))
            handler.beginPass()
            for event in events[..<count] {
                switch event.data.u64 {
                case Self.listenerToken: accept()
                case Self.alarmToken: mailbox.silence()
                case let number: if let client = clients[number] { handle(client, event.events) }
                }
            }
            takeLateAnswers()
            endAnonymousOverLimits()
            noticeState()
            let now = clock.milliseconds
            if now >= nextMaintenance {
                nextMaintenance = now + UInt64(max(count > 0 ? 1 : 0, handler.maintain(now: now)))
            }
            if now >= nextLook {
                nextLook = now + configuration.patienceMilliseconds
                endStalled()
            }
            if let due = acceptsAgainAt, due <= now { listen() }
        }
        for client in Array(clients.values) { close(client) }
    }

    // MARK: Clients

    private func handle(_ client: Client, _ events: UInt32) {
        if events & Epoll.readable != 0, client.interest & Epoll.readable != 0 {
            guard let count = receive(client) else { return close(client) }
            if client.isDismissed {
                _ = charge(client)
                return wait(for: Epoll.readable, of: client)
            }
            client.http2.now = clock.milliseconds
            let bytes = UnsafeRawBufferPointer(rebasing: input[..<count])
            if count > 0, !client.http2.receive(bytes) { client.isBroken = true }
        } else if events & Epoll.broken != 0 {
            return close(client)
        }
        advance(client)
    }

    /// Executes what is ready, and sends what there is to say.
    private func advance(_ client: Client) {
        if client.isShakingHands || client.isDismissed || clients[client.http2.number] == nil { return }
        if client.hasUnsent, !client.sendRest() { return close(client) }
        if !client.hasUnsent {
            if !client.isBroken { executor.execute(client.http2, now: clock.milliseconds) }
            client.hasMore = client.http2.write(to: output, limit: Self.bufferBytes)
            guard client.send(output) else { return close(client) }
        }
        guard charge(client) else { return refuse(client) }
        if !client.hasUnsent, !client.hasMore, client.isBroken || client.http2.isOver { return close(client) }
        let isWaiting = !client.http2.ready.isEmpty && client.http2.outputBytes < CallExecutor.outputLimit
        let interest =
            client.hasUnsent
            ? Epoll.writable : client.hasMore || isWaiting ? Epoll.readable | Epoll.writable : Epoll.readable
        wait(for: interest, of: client)
    }

    private func wait(for interest: UInt32, of client: Client) {
        if interest == client.interest { return }
        client.interest = interest
        epoll.modify(client.socket, events: interest, token: client.http2.number)
    }

    /// Ends a client that holds more than the budget allows, with a word if it takes one.
    private func refuse(_ client: Client) {
        client.http2.refuse()
        if !client.hasUnsent && !client.isDismissed {
            _ = client.http2.write(to: output, limit: Self.bufferBytes)
            _ = client.send(output)
        }
        close(client)
    }

    /// Books what the client's calls hold now. Above the budget anonymous clients end first, then the clients that hold
    /// most.
    /// - Returns: false = that is this one.
    private func charge(_ client: Client) -> Bool {
        let change = client.heldBytes - client.chargedBytes
        client.chargedBytes += change
        chargeAnonymous(client, bytes: client.http2.isTrusted ? nil : client.chargedBytes)
        if change == 0 { return true }
        gauges.heldBytes.add(change, ordering: .relaxed)
        while change > 0, gauges.heldBytes.load(ordering: .relaxed) > configuration.budgetBytes {
            let rank = { (client: Client) in
                (client.http2.isTrusted ? 0 : min(1, client.chargedBytes), client.chargedBytes)
            }
            guard let largest = clients.values.max(by: { rank($0) < rank($1) }), rank(largest) > rank(client) else {
                // Other loops end their anonymous clients in their next pass.
                let trusted = gauges.heldBytes.load(ordering: .relaxed) - gauges.anonymousBytes.load(ordering: .relaxed)
                return client.http2.isTrusted && trusted <= configuration.budgetBytes
            }
            refuse(largest)
        }
        return true
    }

    /// - Parameter bytes: nil = it is not anonymous.
    private func chargeAnonymous(_ client: Client, bytes: Int?) {
        let before = exchange(&client.anonymousBytes, with: bytes)
        if before == bytes { return }
        gauges.anonymousBytes.add((bytes ?? 0) - (before ?? 0), ordering: .relaxed)
        gauges.anonymousCount.add((bytes == nil ? 0 : 1) - (before == nil ? 0 : 1), ordering: .relaxed)
    }

    /// Makes room for the clients of other loops.
    private func endAnonymousOverLimits() {
        while gauges.heldBytes.load(ordering: .relaxed) > configuration.budgetBytes,
            let largest = clients.values.max(by: { $0.anonymousBytes ?? 0 < $1.anonymousBytes ?? 0 }),
            largest.anonymousBytes ?? 0 > 0
        { refuse(largest) }
        while knowsAnonymous, excess > 0,
            let oldest = oldestAnonymous, clock.milliseconds >= oldest.acceptedAt + Self.trialMilliseconds
        { close(oldest) }
    }

    private var oldestAnonymous: Client? {
        clients.values.lazy.filter { !$0.http2.isTrusted }.min { $0.http2.number < $1.http2.number }
    }

    func close(_ client: Client) {
        guard clients.removeValue(forKey: client.http2.number) != nil else { return }
        workspace.endHandshake(of: client.http2.number)
        client.http2.closeAll()
        gauges.heldBytes.subtract(client.chargedBytes, ordering: .relaxed)
        chargeAnonymous(client, bytes: nil)
        gauges.connectionCount.subtract(1, ordering: .relaxed)
        handler.ended(connection: client.http2.number)
    }

    private func endStalled() {
        for client in Array(clients.values) where clients[client.http2.number] != nil {
            client.http2.judgeTrust()
            if !client.http2.isTrusted { chargeAnonymous(client, bytes: client.chargedBytes) }
            let isSlow =
                client.movedBytes < configuration.leastBytesPerSecond * Int(configuration.patienceMilliseconds) / 1000
            if client.isStalled() {
                close(client)
            } else if !client.http2.calls.isEmpty {
                client.http2.endStalledCalls(isSlow: isSlow)
                advance(client)
            }
        }
    }

    private func takeLateAnswers() {
        var answered: [UInt64: Client] = [:]
        let now = clock.milliseconds
        for answer in mailbox.take() {
            guard let client = clients[answer.connection] else { continue }
            answer.frames.withUnsafeBytes { executor.deliver($0, to: client.http2, now: now) }
            answered[answer.connection] = client
        }
        for client in answered.values { advance(client) }
    }

    /// Tells clients that the node leaves.
    private func noticeState() {
        let isServing = gauges.isServing.load(ordering: .acquiring)
        if isServing != executor.health.isServing {
            executor.health.isServing = isServing
            for client in Array(clients.values) {
                executor.health.tellWatchers(of: client.http2)
                advance(client)
            }
        }
        guard !isDraining, gauges.isDraining.load(ordering: .acquiring) else { return }
        isDraining = true
        if acceptsAgainAt == nil { epoll.remove(listener.socket) }
        acceptsAgainAt = nil
        for client in Array(clients.values) {
            client.http2.goAway()
            advance(client)
        }
    }

    // MARK: New clients

    private func listen() {
        acceptsAgainAt = nil
        epoll.add(listener.socket, events: Epoll.readable | Self.exclusive, token: Self.listenerToken)
    }

    /// Takes one client, and leaves the next one to whichever loop has time.
    private func accept() {
        let socket = linux_accept4(listener.socket, Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue))
        guard socket >= 0 else {
            if [EMFILE, ENFILE, ENOMEM, ENOBUFS].contains(errno) {
                epoll.remove(listener.socket)
                acceptsAgainAt = clock.milliseconds + Self.acceptPauseMilliseconds
            }
            return
        }
        guard makePlace() else {
            _ = Glibc.close(socket)
            return
        }
        gauges.connectionCount.add(1, ordering: .relaxed)
        lastNumber += 1
        let limits = HTTP2Connection.Limits(maxPayloadBytes: configuration.maxPayloadBytes)
        let client = Client(
            socket: socket,
            http2: HTTP2Connection(number: lastNumber, limits: limits, callGuard: callGuard),
            tls: listener.makeTLS(isHTTP2: true),
            workspace: workspace,
            acceptedAt: clock.milliseconds
        )
        clients[lastNumber] = client
        chargeAnonymous(client, bytes: 0)
        epoll.add(socket, events: client.interest, token: lastNumber)
        advance(client)
    }

    /// Whether a new client may come in. Where there are too many, the oldest anonymous client makes room: at once if
    /// it is this loop's, and within a second if it is another's.
    private func makePlace() -> Bool {
        let count = gauges.connectionCount.load(ordering: .relaxed)
        guard knowsAnonymous else { return count < configuration.maxConnections }
        if excess < 0 { return true }
        guard let oldest = oldestAnonymous else {
            let trusted = count - gauges.anonymousCount.load(ordering: .relaxed)
            return trusted < configuration.maxConnections && excess < Self.excessConnections
        }
        close(oldest)
        return true
    }

    private var knowsAnonymous: Bool { callGuard != nil || configuration.listener.credentials != nil }

    /// How many clients there are too many, in all or among the anonymous ones.
    private var excess: Int {
        let maxAnonymous = max(configuration.leastAnonymous, configuration.budgetBytes / Self.libraryBytes)
        return max(
            gauges.connectionCount.load(ordering: .relaxed) - configuration.maxConnections,
            gauges.anonymousCount.load(ordering: .relaxed) - maxAnonymous
        )
    }
}
