import Glibc
import KVAdmin
import KVConnections
import KVShardMap
import KVWire
import NIOPosix
import ShardKV
import Synchronization

/// Reaches servers by their addresses for KVAdmin, without a shard map.
final class ConnectedAddresses: AddressAccess {
    let namedAddresses: [NodeAddress]
    let chosenNode: String?
    private let timeouts: CallTimeouts
    private let options: ConnectionOptions
    /// Each address keeps its connection, so that a load balancer there leads to the same server again.
    private let connections = Mutex<[NodeAddress: NodeConnections]>([:])

    init(_ addresses: [NodeAddress], options: ConnectionOptions, timeouts: CallTimeouts, chosenNode: String?) {
        namedAddresses = addresses
        self.options = options
        self.timeouts = timeouts
        self.chosenNode = chosenNode
    }

    var timeout: Duration? { timeouts.chosen }

    var clock: any TaskClock { SystemTaskClock() }

    func greet(_ address: NodeAddress) async throws(AdminFailure) -> [NodeSearch.Server] {
        let hosts = Self.hosts(named: address.host)
        if hosts.count > 1 {
            let tasks = hosts.map { host in
                Task { try? await connect(to: NodeAddress(host: host, port: address.port), named: address.host) }
            }
            var servers: [NodeSearch.Server] = []
            for task in tasks { if let server = await task.value { servers.append(server) } }
            // If all lead to one process, the name is its address.
            if Set(servers.map(\.hello.process)).count > 1 { return servers }
        }
        return [try await connect(to: address, named: address.host)]
    }

    func send<Request: RequestMessage>(_ request: Request, to server: NodeSearch.Server, timeout: Duration)
        async throws(AdminFailure) -> Request.Response
    {
        guard let connection = connections.withLock({ $0[server.address] }) else {
            preconditionFailure("only `greet` makes a server")
        }
        let milliseconds = UInt32(clamping: Int64(timeout / .milliseconds(1)))
        do throws(RPCError) {
            return try await connection.send(request, to: "\(server.address)", timeoutMilliseconds: milliseconds)
        } catch {
            var failure = AdminFailure(error)
            failure.message = "\(error.code): \(server.hello.node): \(error.message)"
            throw failure
        }
    }

    func close() async {
        for connection in connections.withLock({ Array($0.values) }) { await connection.close() }
    }

    /// - Parameter host: the name that the server's certificate must have, unless the operator has chosen one.
    private func connect(to address: NodeAddress, named host: String) async throws(AdminFailure) -> NodeSearch.Server {
        let greeting = Mutex<Hello?>(nil)
        var options = options
        options.connectTimeoutMilliseconds = Int64(timeouts.plain / .milliseconds(1))
        options.onHello = { _, hello in greeting.withLock { $0 = hello } }
        if host != address.host, options.tls?.serverName == .address { options.tls?.serverName = .fixed(host) }
        let connection = NodeConnections(
            endpoints: ["\(address)": address],
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            options: options
        )
        do throws(RPCError) {
            let timeout = UInt32(clamping: options.connectTimeoutMilliseconds)
            try await connection.connect(to: "\(address)", timeoutMilliseconds: timeout)
        } catch { throw AdminFailure(error) }
        guard let hello = greeting.withLock({ $0 }) else { throw AdminFailure("no HELLO from \(address)") }
        connections.withLock { $0[address] = connection }
        return NodeSearch.Server(address: address, hello: hello)
    }

    /// The IP addresses of a host name.
    private static func hosts(named name: String) -> [String] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(name, nil, &hints, &first) == 0, let first else { return [] }
        defer { freeaddrinfo(first) }
        let hosts = sequence(first: first, next: { $0.pointee.ai_next }).compactMap { entry -> String? in
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let (address, length) = (entry.pointee.ai_addr, entry.pointee.ai_addrlen)
            guard getnameinfo(address, length, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0 else {
                return nil
            }
            return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        }
        return Set(hosts).sorted()
    }
}
