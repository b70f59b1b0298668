import KVAdmin
import KVCluster
import KVConnections
import KVNode
import KVRegistries
import KVRegistry
import KVSharding
import KVWire
import NIOPosix
import Synchronization

extension Membership {
    /// The timeout for connecting to each other node, so that a hung or unreachable one cannot block the startup.
    private static let helloMilliseconds: UInt32 = 500

    /// Checks with the running servers whether this process may join. It writes nothing.
    /// - Parameter map: this server's map file. It supplies the addresses if the registry has lost its data.
    /// - Returns: the registry's entries for further checks, and the servers' objection, if any.
    func seekAdmission(map: ShardMap?, tls: TLSOptions?) async throws(RegistryError)
        -> (admission: Admission, objection: Admission.Objection?)
    {
        var addresses = map?.nodes ?? [:]
        let record = try await ClusterRecord(reading: registry)
        let inUse = record.nodesInUse.union([node])
        // Skip removed nodes even if a stale map file lists them, because their addresses may belong to other programs
        // now.
        for (name, registration) in record.registrations {
            addresses[name] = inUse.contains(name) ? registration.node.address : nil
        }
        let hellos = await Self.hellos(at: addresses, tls: tls).filter { $0.process != process }
        let admission = Admission(node: node, registry: registry.location, entries: try await registry.read().entries)
        let objections = hellos.compactMap { admission.objection(of: $0) }
        return (admission, objections.first { !$0.needsRebuild } ?? objections.first)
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
