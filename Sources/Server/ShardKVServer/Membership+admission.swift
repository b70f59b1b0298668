import KVAdmin
import KVConnections
import KVMembership
import KVMetadata
import KVNode
import KVRegistry
import KVRegistryBackends
import KVShardMap
import KVWire
import NIOPosix
import Synchronization

extension Membership {
    /// The timeout for connecting to each other node, so that a hung or unreachable one cannot block the startup.
    private static let helloMilliseconds: UInt32 = 500

    /// - Parameter map: this server's map file, if it has a valid one.
    func enrollment(map: ShardMap?, tls: TLSOptions?, ablations: Ablations) -> Enrollment {
        Enrollment(
            node: node,
            process: process,
            registry: registry,
            fileAddresses: map?.nodes ?? [:],
            clock: SystemTaskClock(),
            ablations: ablations
        ) { await Self.hellos(at: $0, tls: tls) }
    }

    private static func hellos(at addresses: [String: NodeAddress], tls: TLSOptions?) async -> [Hello] {
        let hellos = Mutex<[Hello]>([])
        var options = ConnectionOptions()
        options.tls = tls
        options.onHello = { _, hello in hellos.withLock { $0.append(hello) } }
        let servers = NodeConnections(
            endpoints: addresses,
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            options: options
        )
        await withTaskGroup(of: Void.self) { group in
            for name in addresses.keys {
                group.addTask { try? await servers.connect(to: name, timeoutMilliseconds: helloMilliseconds) }
            }
        }
        await servers.close()
        return hellos.withLock { $0 }
    }
}
