import KVMetadata
package import KVShardMap
package import KVWire

/// An operator's connections to addresses, at which any node may answer.
package protocol AddressAccess: Sendable {
    /// The addresses that the operator has given.
    var namedAddresses: [NodeAddress] { get }
    /// The node to which the operator has limited the requests, or nil.
    var chosenNode: String? { get }
    /// The operator's timeout for each call, or nil for the defaults.
    var timeout: Duration? { get }
    /// The clock of the operator's machine.
    var clock: any TaskClock { get }

    /// Connects to an address, and returns who answers there: several servers if a host name stands for several hosts.
    /// - Throws: if none does.
    func greet(_ address: NodeAddress) async throws(AdminFailure) -> [NodeSearch.Server]

    /// Sends a request to a server that `greet` has returned.
    func send<Request: RequestMessage>(_ request: Request, to server: NodeSearch.Server, timeout: Duration)
        async throws(AdminFailure) -> Request.Response
}

/// Finds the nodes of a cluster whose shard map may have outdated addresses. It tries the addresses that the operator
/// has given, and then those in the nodes' own maps. The server at each one says which node it is.
package struct NodeSearch {
    /// A process that has answered.
    package struct Server: Sendable {
        package let address: NodeAddress
        package let hello: Hello

        var name: String { hello.node }

        package init(address: NodeAddress, hello: Hello) {
            self.address = address
            self.hello = hello
        }
    }

    /// One server for each node that was found, those with the newest map first.
    private(set) var servers: [Server] = []

    init(_ access: any AddressAccess) async throws(AdminFailure) {
        let (named, failures) = await Self.greet(access.namedAddresses, access)
        let cluster = try Self.cluster(of: named, failures: failures)
        for server in named where server.hello.cluster == cluster { try add(server) }
        var mapped = Set<NodeAddress>()
        var epochs = Set<UInt64>()
        for server in servers where epochs.insert(server.hello.mapEpoch).inserted {
            let answer = try? await access.send(
                GetShardMapRequest(),
                to: server,
                timeout: access.timeout ?? .seconds(3)
            )
            if let map = answer.flatMap({ try? ShardMap(json: $0.json) }) { mapped.formUnion(map.nodes.values) }
        }
        let untried = mapped.subtracting(access.namedAddresses).subtracting(named.map(\.address))
        for server in await Self.greet(untried.sorted { "\($0)" < "\($1)" }, access).servers
        where server.hello.cluster == cluster {
            try add(server)
        }
        servers.sort { ($1.hello.mapEpoch, $0.name) < ($0.hello.mapEpoch, $1.name) }
    }

    private mutating func add(_ server: Server) throws(AdminFailure) {
        guard let known = servers.first(where: { $0.name == server.name }) else { return servers.append(server) }
        guard known.hello.process == server.hello.process else {
            throw AdminFailure(
                "nothing was changed: \(server.name) is running twice, at \(known.address) and at \(server.address). "
                    + "Stop the one with the older disk"
            )
        }
    }

    /// The cluster of most of the servers. An outdated address may lead to a node of another one.
    private static func cluster(of servers: [Server], failures: [String]) throws(AdminFailure) -> String {
        let clusters = Dictionary(grouping: servers, by: \.hello.cluster).values
            .map { (servers: $0, count: Set($0.map(\.name)).count) }.sorted { $0.count > $1.count }
        guard let first = clusters.first else {
            throw AdminFailure(
                "no node answers: set --url to the nodes' current addresses (\(failures.joined(separator: "; ")))",
                code: .unavailable,
                isTransient: true
            )
        }
        if let second = clusters.dropFirst().first, second.count == first.count {
            let addresses = [first, second].map { "\($0.servers[0].address)" }.sorted()
            throw AdminFailure(
                "\(addresses.listed) belong to different clusters: set --url to the addresses of only one cluster"
            )
        }
        return first.servers[0].hello.cluster
    }

    /// Greets all addresses at once, and returns the results in their order.
    private static func greet(_ addresses: [NodeAddress], _ access: any AddressAccess) async
        -> (servers: [Server], failures: [String])
    {
        var greetings: [Greeting] = []
        await withTaskGroup(of: Greeting.self) { group in
            for (index, address) in addresses.enumerated() {
                group.addTask { await greet(address, index: index, access) }
            }
            for await greeting in group { greetings.append(greeting) }
        }
        greetings.sort { $0.index < $1.index }
        return (greetings.flatMap(\.servers), greetings.compactMap(\.failure))
    }

    private struct Greeting: Sendable {
        let index: Int
        var servers: [Server] = []
        var failure: String?
    }

    private static func greet(_ address: NodeAddress, index: Int, _ access: any AddressAccess) async -> Greeting {
        var greeting = Greeting(index: index)
        do throws(AdminFailure) { greeting.servers = try await access.greet(address) } catch {
            greeting.failure = error.message
        }
        return greeting
    }
}
