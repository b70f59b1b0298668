package import KVShardMap
package import KVWire
package import NIOCore
internal import Synchronization

/// The connections of one process to all nodes. All callers share them. Each is made at its first use, and
/// replaced when it is lost.
///
/// After a failed attempt to connect to a node, calls to it fail immediately with the same error until the backoff has
/// elapsed.
///
/// If gateways are configured (addresses such as a load balancer, at which any node may answer), the requests for an
/// unreachable node go through a gateway instead, while the node's own address is retried in the background. Each node
/// gets a separate connection to the gateway, so a caller that fails over to another node also escapes a hung gateway
/// connection.
package final class NodeConnections: RequestSender {
    private struct Node {
        let endpoint: NodeAddress
        var connections: [NodeConnection?]
        var next = 0
        var backoff = ConnectBackoff()
        var lastError: RPCError?
        var wasReached = false

        var openConnection: NodeConnection? {
            connections.lazy.compactMap(\.self).first { $0.hasHello.load(ordering: .acquiring) }
        }
    }

    private struct State {
        var endpoints: [String: NodeAddress]
        /// The addresses of nodes that are not among `endpoints`.
        var learned: [String: NodeAddress] = [:]
        var nodes: [String: Node] = [:]
        /// All connections that have not ended, including draining ones.
        var alive: [ObjectIdentifier: NodeConnection] = [:]
        var isClosed = false
        /// The connection that has just fetched the shard map, if its handshake was late. Those with the nodes are then
        /// likely to be slow too. It routes their requests meanwhile, so that a new client waits only once.
        var slowSeed: NodeConnection?
        /// Of a gateway's pool: the pool that it belongs to.
        weak var owner: NodeConnections?
    }

    private static let maxLearned = 1024
    /// How long to wait for the server's handshake frame (HELLO) at one address before the next address is tried too.
    private static let headStartMilliseconds: Int64 = 250

    private let eventLoopGroup: any EventLoopGroup
    private let options: ConnectionOptions
    private let state: Mutex<State>
    /// One pool of connections for each gateway.
    private let gateways: [NodeConnections]

    package init(
        endpoints: [String: NodeAddress],
        eventLoopGroup: any EventLoopGroup,
        options: ConnectionOptions = ConnectionOptions()
    ) {
        self.eventLoopGroup = eventLoopGroup
        self.options = options
        state = Mutex(State(endpoints: endpoints))
        gateways = options.gateways.addresses.values.map { endpoint in
            var options = options
            options.gateways = Gateways()
            options.via = endpoint
            options.connectionsPerNode = 1
            return NodeConnections(endpoints: [:], eventLoopGroup: eventLoopGroup, options: options)
        }
        for gateway in gateways { gateway.state.withLock { $0.owner = self } }
    }

    deinit {
        for connection in state.withLock({ $0.alive }).values { connection.end(Self.closed) }
    }

    /// Sends a request to this specific node. A Get fails if a gateway would let another node answer it.
    ///
    /// The method is specialized for Get, Set and Delete. Other requests cost about half a microsecond more.
    @specialized(where Request == GetRequest)
    @specialized(where Request == SetRequest)
    @specialized(where Request == DeleteRequest)
    package func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32
    ) async throws(RPCError) -> Request.Response {
        var now = NodeConnection.now
        reloadCredentials(now: now)
        let deadline = now + Int64(timeoutMilliseconds)
        var canRepeat = true
        while true {
            let connection: NodeConnection
            if let known = try knownPath(to: node) {
                connection = known
            } else {
                connection = try await findPath(to: node, deadline: deadline)
                now = NodeConnection.now
            }
            if Request.method == .get, connection.isRouted.load(ordering: .relaxed) { throw connection.notRoutable }
            switch await connection.call(request, now: now, deadline: deadline) {
            case .reply(let frame):
                if frame.isOK { return try frame.decode(Request.Response.self) }
                throw frame.error
            case .failed(let error): throw error
            case .tooEarly, .late: preconditionFailure("a call waits for HELLO and for its end")
            case .unsent(let error):
                guard canRepeat else { throw error }
                canRepeat = false
                now = NodeConnection.now
            }
        }
    }

    /// Like `send`, but with a completion handler, which usually runs on the event loop.
    @specialized(where Request == GetRequest)
    @specialized(where Request == SetRequest)
    @specialized(where Request == DeleteRequest)
    package func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let now = NodeConnection.now
        reloadCredentials(now: now)
        do throws(RPCError) {
            let handler = NodeConnection.Completion.handler { completion($0.result(of: Request.self)) }
            let deadline = now + Int64(timeoutMilliseconds)
            let known = try knownPath(to: node)
            if known?.hasHello.load(ordering: .acquiring) != true, let seed = slowSeed(for: Request.method) {
                if known == nil { _ = try? orderedGateways(for: node).first?.connection(to: node) }
                let number = seed.send(request, isForOtherNode: true, now: now, deadline: deadline, handler)
                return { if let number { seed.cancel(number) } }
            }
            if let known { return known.start(request, now: now, deadline: deadline, handler) }
            let search = Task { () -> @Sendable () -> Void in
                do throws(RPCError) {
                    let connection = try await findPath(to: node, deadline: deadline)
                    return connection.start(request, now: NodeConnection.now, deadline: deadline, handler)
                } catch {
                    completion(.failure(error))
                    return {}
                }
            }
            return {
                search.cancel()
                Task { await search.value() }
            }
        } catch {
            completion(.failure(error))
            return {}
        }
    }

    /// Like `send`, but returns `late` if no response arrives within `lateAfterMilliseconds`, or if the connection is
    /// not open yet.
    @specialized(where Request == GetRequest)
    @specialized(where Request == SetRequest)
    @specialized(where Request == DeleteRequest)
    package func attempt<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        lateAfterMilliseconds: UInt32
    ) async throws(RPCError) -> Attempt<Request.Response> {
        let now = NodeConnection.now
        let deadline = now + Int64(timeoutMilliseconds)
        let lateAfter = Int64(lateAfterMilliseconds)
        reloadCredentials(now: now)
        let connection = try knownPath(to: node)
        switch await connection?.attempt(request, now: now, deadline: deadline, lateAfter: lateAfter) ?? .tooEarly {
        case .reply(let frame):
            if frame.isOK { return .answered(try frame.decode(Request.Response.self)) }
            throw frame.error
        case .failed(let error): throw error
        case .tooEarly, .unsent:
            return .late { self.start(request, to: node, timeoutMilliseconds: timeoutMilliseconds, $0) }
        case .late(let call):
            return .late { completion in call.follow { completion($0.result(of: Request.self)) } }
        }
    }

    /// Runs `body`, and batches the requests that it starts into one write for each connection.
    package func writingOnce(_ body: () -> Void) {
        let paused = state.withLock { Array($0.alive.values) }.filter { $0.pauseFlushes() }
        body()
        for connection in paused { connection.resumeFlushes() }
    }

    /// Connects to a node, and returns when its HELLO has arrived.
    package func connect(to node: String, timeoutMilliseconds: UInt32) async throws(RPCError) {
        _ = try await open(node, deadline: NodeConnection.now + Int64(timeoutMilliseconds))
    }

    /// Replaces the addresses of all nodes. Connections to outdated addresses finish their pending calls and close.
    package func update(endpoints: [String: NodeAddress]) {
        let gone = state.withLock { state in
            state.endpoints = endpoints
            state.learned.removeAll()
            var gone: [NodeConnection] = []
            for (name, node) in state.nodes where endpoints[name] != node.endpoint {
                gone += node.connections.compactMap(\.self)
                state.nodes[name] = nil
            }
            return gone.filter { $0 !== state.slowSeed }
        }
        for connection in gone { connection.retire() }
        for gateway in gateways { gateway.update(endpoints: endpoints.compactMapValues { _ in gateway.options.via }) }
    }

    /// Adds the address of a node that was not passed to `update`.
    package func learn(_ node: String, at endpoint: NodeAddress) {
        let gone = state.withLock { state -> [NodeConnection] in
            guard state.endpoints[node] == nil, state.learned[node] != endpoint else { return [] }
            if state.learned.count >= Self.maxLearned { state.learned.removeAll() }
            state.learned[node] = endpoint
            let gone = state.nodes.removeValue(forKey: node)?.connections.compactMap(\.self) ?? []
            return gone.filter { $0 !== state.slowSeed }
        }
        for connection in gone { connection.retire() }
    }

    /// The error message of each node whose recent connection attempt reached the wrong peer or failed in TLS.
    package var wrongPeers: [String: String] {
        let recently = NodeConnection.now - 3 * ConnectBackoff.lastMilliseconds
        return state.withLock { $0.nodes }.compactMapValues {
            $0.lastError?.reason == .wrongPeer && $0.backoff.retryAt > recently ? $0.lastError?.message : nil
        }
    }

    /// Fails all pending and future calls with CANCELLED, and returns when all connections are closed.
    package func close() async {
        let connections = state.withLock { state in
            state.isClosed = true
            state.nodes.removeAll()
            return Array(state.alive.values)
        }
        for connection in connections { await connection.close(Self.closed) }
        for gateway in gateways { await gateway.close() }
    }

    private static let closed = RPCError(.cancelled, "the client is closed")

    private var allConnections: [NodeConnection] {
        ([self] + gateways).flatMap { $0.state.withLock { Array($0.alive.values) } }
    }

    /// Applies changed files to the open connections. A token can be presented again, but certificates need a new
    /// handshake.
    private func reloadCredentials(now: Int64) {
        options.reloader?.check(now: now) { event in
            for connection in allConnections {
                switch event {
                case .loadedToken: connection.authenticateAgain()
                case .loadedCertificates where connection.isOpen:
                    connection.retire(because: "the client's certificates have changed")
                case .loadedCertificates, .refused: break
                }
            }
        }
    }

    // MARK: The fallback to a gateway

    /// Returns the connection that routes a request while its node's handshake is unfinished, if there is one.
    private func slowSeed(for method: Method) -> NodeConnection? {
        guard [.get, .set, .delete, .increment, .touch, .transact, .lock, .scan, .watch].contains(method) else {
            return nil
        }
        let seed = state.withLock { $0.slowSeed }
        return seed?.hasHello.load(ordering: .acquiring) == true ? seed : nil
    }

    /// Keeps a connection with a gateway for as long as the handshakes with the nodes may take.
    private func keepSlowSeed(_ connection: NodeConnection) {
        state.withLock { $0.slowSeed = connection }
        connection.eventLoop.scheduleTask(in: .milliseconds(options.handshakeMilliseconds)) { connection.retire() }
    }

    /// Whether the node's requests currently go through a gateway to another node, which routes them.
    package func isRouted(_ node: String) -> Bool {
        (try? knownPath(to: node))?.isRouted.load(ordering: .relaxed) ?? false
    }

    /// Returns the connection for a node's next request, or nil if `findPath` must choose one.
    private func knownPath(to name: String) throws(RPCError) -> NodeConnection? {
        if gateways.isEmpty { return try connection(to: name) }
        let direct = options.gateways.isForced ? nil : try? connection(to: name)
        if let direct, direct.hasHello.load(ordering: .acquiring) { return direct }
        if options.gateways.addresses[name] != nil { return nil }
        guard mayFallBack(name) else { return try connection(to: name) }
        for gateway in orderedGateways(for: name) {
            if let connection = gateway.state.withLock({ $0.nodes[name]?.openConnection }) { return connection }
        }
        return nil
    }

    /// Whether an unreachable node may be tried through a gateway. That is not allowed if the node's address is known
    /// to be right, because then the node itself has failed and the caller should fail over. An address counts as right
    /// if it is one of the gateways, or if it has worked before and some node is still connected directly. But if no
    /// node is, all may have moved, so a gateway that has no node's address is worth a try.
    private func mayFallBack(_ name: String) -> Bool {
        let given = options.gateways.addresses
        if options.gateways.isForced { return true }
        return state.withLock { state in
            guard let node = state.nodes[name] else { return false }
            let isAnyConnected = state.nodes.contains { given[$0.key] == nil && $0.value.openConnection != nil }
            guard given.values.contains(node.endpoint) else { return !node.wasReached || !isAnyConnected }
            if isAnyConnected || node.lastError == nil { return false }
            return given.values.contains { !state.endpoints.values.contains($0) }
        }
    }

    /// Returns the gateways in an order that depends on the node's name, which spreads the load.
    private func orderedGateways(for name: String) -> ArraySlice<NodeConnections> {
        let first = name.utf8.reduce(0) { $0 + Int($1) } % gateways.count
        return gateways[first...] + gateways[..<first]
    }

    /// Returns an open connection for a node. Tries the node's own address and the gateways in rotation, until one has
    /// sent its HELLO or all have failed.
    private func findPath(to name: String, deadline: Int64) async throws(RPCError) -> NodeConnection {
        // A request for the shard map passes a gateway's `host:port` as the node name. Try only that gateway then.
        let isGateway = options.gateways.addresses[name] != nil
        let pools = isGateway ? [self] : (options.gateways.isForced ? [] : [self]) + Array(orderedGateways(for: name))
        var candidates = pools.map { (pool: $0, wasSilent: false, isRedial: false) }
        var failure = RPCError(.unavailable, "")
        var causes = [String]()
        while !candidates.isEmpty {
            let (pool, wasSilent, isRedial) = candidates.removeFirst()
            let turnEnd = min(deadline, NodeConnection.now + Self.headStartMilliseconds)
            do throws(RPCError) { return try await pool.open(name, deadline: turnEnd) } catch {
                if error.code == .cancelled || NodeConnection.now >= deadline { throw error }
                let isAtGateway = isGateway || pool !== self
                if error.code == .deadlineExceeded {
                    candidates.append((pool, true, isRedial))
                } else if isGateway ? wasSilent && !isRedial : isAtGateway && (wasSilent || isRedial) {
                    // The gateway was silent before it failed, so a load balancer may have picked a hung backend:
                    // reconnect after the backoff. A fetch of the shard map reconnects only once, because it has other
                    // addresses to try. Any other call keeps reconnecting, so that its node is not blamed for the
                    // gateway's failure.
                    try? await Task.sleep(for: .milliseconds(2 * ConnectBackoff.firstMilliseconds))
                    candidates.append((pool, false, true))
                } else {
                    causes.append(error.message)
                    // Only a gateway's reason is reported. From outside the cluster's network, it is normal that some
                    // unrelated server answers at a node's own address.
                    if isAtGateway { failure.reason = error.reason }
                }
            }
        }
        failure.message = causes.joined(separator: "; ")
        throw failure
    }

    // MARK: The connections to one address

    private func open(_ name: String, deadline: Int64) async throws(RPCError) -> NodeConnection {
        let connection = try connection(to: name)
        switch await connection.waitForHello(deadline: deadline) {
        case .reply, .late: return connection
        case .tooEarly: throw connection.noHello(.deadlineExceeded)
        case .failed(let error), .unsent(let error): throw error
        }
    }

    /// Returns the node's next connection in round-robin order, and creates it if necessary. It may not be open yet.
    private func connection(to name: String) throws(RPCError) -> NodeConnection {
        let (connection, isNew) = try state.withLock { state throws(RPCError) in
            guard let index = state.nodes.index(forKey: name) else {
                if state.isClosed { throw Self.closed }
                guard let endpoint = options.via ?? state.endpoints[name] ?? state.learned[name] else {
                    // The caller may have routed by an older map. Its retry uses the new one.
                    throw RPCError(.unavailable, "the shard map has no node \(name)", retryAfterMilliseconds: 10)
                }
                var node = Node(
                    endpoint: endpoint,
                    connections: [NodeConnection?](repeating: nil, count: max(1, options.connectionsPerNode))
                )
                defer { state.nodes[name] = node }
                return try pick(name, &node, &state.alive)
            }
            return try pick(name, &state.nodes.values[index], &state.alive)
        }
        if isNew { connection.start() }
        return connection
    }

    private func pick(
        _ name: String,
        _ node: inout Node,
        _ alive: inout [ObjectIdentifier: NodeConnection]
    ) throws(RPCError) -> (NodeConnection, isNew: Bool) {
        let index = node.next
        node.next = index + 1 == node.connections.count ? 0 : index + 1
        if let connection = node.connections[index] { return (connection, false) }
        if let error = node.lastError, NodeConnection.now < node.backoff.retryAt { throw error }
        let connection = NodeConnection(
            node: name,
            endpoint: node.endpoint,
            options: options,
            eventLoop: eventLoopGroup.next()
        ) { [weak self] connection, notice in
            self?.take(notice, of: connection)
        }
        node.connections[index] = connection
        alive[ObjectIdentifier(connection)] = connection
        return (connection, true)
    }

    private func take(_ notice: NodeConnection.Notice, of connection: NodeConnection) {
        if case .suspect = notice {
            // A network that has lost one connection may have lost all. Calls would find the dead ones one by one.
            for other in (state.withLock { $0.owner } ?? self).allConnections { other.probe() }
            return
        }
        let name = connection.node
        if case .reached(let hello) = notice {
            options.onHello(name, hello)
            if let via = options.via { options.onFallback(name, via) }
            if options.gateways.addresses[name] != nil, connection.wasLate { keepSlowSeed(connection) }
        }
        let now = NodeConnection.now
        state.withLock { state in
            if case .unusable = notice, state.slowSeed === connection { state.slowSeed = nil }
            if case .ended = notice { state.alive[ObjectIdentifier(connection)] = nil }
            guard let index = state.nodes[name]?.connections.firstIndex(where: { $0 === connection }) else { return }
            switch notice {
            case .reached:
                state.nodes[name]!.backoff.succeeded()
                state.nodes[name]!.lastError = nil
                state.nodes[name]!.wasReached = true
            case .unusable(let hadHello, let error):
                state.nodes[name]!.connections[index] = nil
                if hadHello { return }
                state.nodes[name]!.backoff.failed(now: now)
                state.nodes[name]!.lastError = error
            case .ended, .suspect: break
            }
        }
    }
}
