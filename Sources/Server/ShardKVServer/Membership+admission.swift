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
    /// The timeout for connecting to a node that may run an unsupported release. It is longer, because a node that does
    /// not answer in time is assumed to be down.
    private static let releaseCheckMilliseconds: UInt32 = 2000

    /// - Parameter map: this server's map file, if it has a valid one.
    func enrollment(map: ShardMap?, tls: TLSOptions?, ablations: Ablations) -> Enrollment {
        Enrollment(
            node: node,
            process: process,
            registry: registry,
            fileAddresses: map?.nodes ?? [:],
            clock: SystemTaskClock(),
            ablations: ablations
        ) { await Self.hellos(at: $0, tls: tls, timeoutMilliseconds: Self.helloMilliseconds) }
    }

    /// Throws if another node of the cluster is running release 0.3.0 or older. This check writes nothing.
    ///
    /// Release 0.3.0 uses the same data format, so its nodes are recognized by their registrations. A registration
    /// outlives its process, and the address may have been reused. A node therefore counts as running only if the
    /// registered process itself answers.
    func requireSupportedPeers(in record: ClusterRecord, tls: TLSOptions?) async throws(StartFailure) {
        let peers = record.nodesInUse.subtracting([node])
        let registrations: [String: NodeRegistration] = record.registrations.mapValues { $0.node }
        let unsupported = registrations.filter { peers.contains($0.key) && !$0.value.hasRecentRedisCommands }
        if unsupported.isEmpty { return }
        let hellos = await Self.hellos(
            at: unsupported.mapValues { $0.address },
            tls: tls,
            timeoutMilliseconds: Self.releaseCheckMilliseconds
        )
        let running = Set(hellos.filter { unsupported[$0.node]?.process == $0.process }.map { $0.node })
        if running.isEmpty { return }
        throw StartFailure(
            "\(node) cannot start while release 0.3.0 or older is running on \(running.sorted().listed): "
                + "upgrade all nodes one release at a time (docs/guides/upgrade.md)"
        )
    }

    private static func hellos(
        at addresses: [String: NodeAddress],
        tls: TLSOptions?,
        timeoutMilliseconds: UInt32
    ) async -> [Hello] {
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
                group.addTask { try? await servers.connect(to: name, timeoutMilliseconds: timeoutMilliseconds) }
            }
        }
        await servers.close()
        return hellos.withLock { $0 }
    }
}
