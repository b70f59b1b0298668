import KVConnections
import KVCore
import KVShardMap
import KVWire
import NIOPosix
import TestCluster
import Testing

/// Which addresses of its URL a client tries for a node that it cannot reach.
@Suite(.timeLimit(.minutes(1))) struct GatewayTests {
    /// The URL has the address at which n1 no longer runs, and that of a server.
    /// - Parameter isInMap: the client knows that server as n2. Otherwise its address is new.
    @Test(arguments: [false, true])
    func aNodeWhoseAddressIsInTheURLIsSoughtOnlyAtNewAddresses(isInMap: Bool) async throws {
        let server = try await ScriptedServer.start { header, _, peer in
            guard header.type == FrameType.request.rawValue else { return }
            peer.answer(header, MutationResponse(version: Version(rawValue: 1)))
        }
        let dead = NodeAddress(host: "127.0.0.1", port: try freePorts(1)[0])
        let live = NodeAddress(host: "127.0.0.1", port: server.port)
        var options = ConnectionOptions()
        options.gateways = Gateways(addresses: ["\(dead)": dead, "\(live)": live])
        let connections = NodeConnections(
            endpoints: isInMap ? ["n1": dead, "n2": live] : ["n1": dead],
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            options: options
        )
        await #expect(throws: RPCError.self) { try await connections.connect(to: "n1", timeoutMilliseconds: 30_000) }
        let request = SetRequest(key: [1], value: [2])
        let response = try? await connections.send(request, to: "n1", timeoutMilliseconds: 30_000)
        #expect((response == nil) == isInMap)
        await connections.close()
        try await server.stop()
    }
}
