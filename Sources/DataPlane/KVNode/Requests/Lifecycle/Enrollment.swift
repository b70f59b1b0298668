package import KVAdmin
package import KVMembership
import KVMetadata
package import KVRegistry
package import KVShardMap
package import KVWire

/// The steps by which a new process becomes a node of its cluster: it finds the cluster, seeks admission, waits for a
/// rebuild if the registry has lost writes, and registers. A server opens its files and ports between these steps.
///
/// The steps throw a `RegistryError`, or a `RegistrationCheck.Objection` that ends the start.
package struct Enrollment: Sendable {
    /// Connects to the servers at these addresses, and returns the HELLO of each one that answers.
    package typealias Greeting = @Sendable ([String: NodeAddress]) async -> [Hello]

    /// What the registry had when the process was admitted, or when it was told to wait for a rebuild.
    package struct Ticket: Sendable {
        fileprivate let admission: RegistrationCheck
        fileprivate let objection: RegistrationCheck.Objection?

        package var entries: [RegistryEntry] { admission.entries }
        package var needsRebuild: Bool { objection != nil }

        /// Why the process must wait for a rebuild, given the incarnation that last wrote to its disk.
        package func objection(withDiskOf incarnation: UInt64) -> RegistrationCheck.Objection? {
            objection ?? admission.objection(ofDisk: incarnation)
        }
    }

    private static let pollInterval = Duration.milliseconds(500)

    private let name: String
    private let process: UInt64
    private let registry: any Registry
    private let fileAddresses: [String: NodeAddress]
    private let clock: any TaskClock
    private let ablations: Ablations
    private let greet: Greeting

    /// - Parameter fileAddresses: the addresses in the server's map file, for a registry that has lost its own.
    package init(
        node: String,
        process: UInt64,
        registry: any Registry,
        fileAddresses: [String: NodeAddress],
        clock: any TaskClock,
        ablations: Ablations,
        greet: @escaping Greeting
    ) {
        name = node
        self.process = process
        self.registry = registry
        self.fileAddresses = fileAddresses
        self.clock = clock
        self.ablations = ablations
        self.greet = greet
    }

    /// Returns the cluster's metadata, from the disk's copy if the registry has lost it. A server without a map file
    /// cannot bootstrap a cluster, so it waits until `shardkv init`, or a server with a map file, has done so.
    /// - Parameter willWait: is called once, if the registry has no cluster yet.
    package func awaitCluster(_ remembered: RegistryCopy, hasMapFile: Bool, willWait: () -> Void) async throws
        -> ClusterRecord
    {
        var isWaiting = false
        while true {
            let entries = try await registry.read().entries
            let record = try ClusterRecord(entries, of: registry)
            if remembered.knowsCluster, remembered.standing(of: entries) == .stale {
                let own = try ClusterRecord(remembered.entries, of: registry)
                if record.identity == nil || record.identity?.name == own.identity?.name { return own }
            }
            if hasMapFile || record.map != nil || record.isPlanned { return record }
            if !isWaiting { willWait() }
            isWaiting = true
            try await clock.sleep(for: Self.pollInterval)
        }
    }

    /// Checks the registry against the running servers and the disk's copy. It writes nothing.
    /// - Parameter copy: the disk's copy. It is evaluated after the registry has answered, because the node may take
    ///   part in a rebuild meanwhile. By an older copy, that rebuild would seem to have left it out.
    /// - Throws: an objection, unless a rebuild would end it and this node can take part in that.
    package func seekAdmission(_ copy: @autoclosure () -> RegistryCopy) async throws -> Ticket {
        let hellos = await greet(try await addressesInUse()).filter { $0.process != process }
        let admission = RegistrationCheck(
            node: name,
            registry: registry.location,
            entries: try await registry.read().entries
        )
        let remembered = copy()
        let ofServers = hellos.compactMap { admission.objection(of: $0) }
        let objections = ofServers.filter { !$0.needsRebuild } + ofServers + [admission.objection(of: remembered)]
        guard let objection = objections.compactMap(\.self).first(where: isHeeded) else {
            return Ticket(admission: admission, objection: nil)
        }
        guard objection.needsRebuild, remembered.knowsCluster else { throw objection }
        return Ticket(admission: admission, objection: objection)
    }

    private func isHeeded(_ objection: RegistrationCheck.Objection) -> Bool {
        if objection.isLeftOut { return !ablations.contains(.generation) }
        return !(objection.needsRebuild && ablations.contains(.admission))
    }

    /// Leaves out removed nodes even if a stale map file lists them, because their addresses may belong to other
    /// programs now.
    private func addressesInUse() async throws(RegistryError) -> [String: NodeAddress] {
        let record = try await ClusterRecord(reading: registry)
        let inUse = record.nodesInUse.union([name])
        var addresses = fileAddresses
        for (name, registration) in record.registrations {
            addresses[name] = inUse.contains(name) ? registration.node.address : nil
        }
        return addresses
    }

    /// Lets the node answer for its copy of the registry until the registry is sound again. Its ports must be open,
    /// and its log must be flushed meanwhile.
    /// - Parameters:
    ///   - incarnation: the one that last wrote to the node's disk.
    ///   - didRecall: is called when the node has the other nodes' addresses from its copy.
    /// - Throws: also if the registry loses writes again. The caller must then reopen it.
    package func awaitRebuild(
        because first: RegistrationCheck.Objection,
        _ node: Node,
        withDiskOf incarnation: UInt64,
        didRecall: () -> Void
    ) async throws -> Ticket {
        guard first.needsRebuild, node.registryCopy.knowsCluster else { throw first }
        node.recallRegistry()
        didRecall()
        node.setRegistryFailure(first.message)
        defer { node.setRegistryFailure(nil) }
        while true {
            try await clock.sleep(for: Self.pollInterval)
            do {
                let ticket = try await seekAdmission(node.registryCopy)
                let objection =
                    ticket.objection(withDiskOf: incarnation)
                    ?? ticket.admission.objection(toClusterOf: node.registryCopy)
                guard let objection else { return ticket }
                guard objection.needsRebuild else { throw objection }
                node.setRegistryFailure(objection.message)
            } catch let error as RegistryError where error.reason != .wentBack || error == .awaitsRebuild {
                node.setRegistryFailure(error.message)
            }
        }
    }

    /// Publishes the node's addresses, and that this process serves as the node from now on. That replaces any earlier
    /// process of the node.
    /// - Returns: false if the node cannot write its new incarnation to its disk.
    package func register(
        _ node: Node,
        at address: NodeAddress,
        redis: (ordinary: NodeAddress, cluster: NodeAddress?)?,
        zone: String?
    )
        async throws(RegistryError) -> Bool
    {
        // The disk's id must be durable before the registry refers to it.
        node.flushLog()
        let key = "node/\(name)"
        var registration = NodeRegistration(address: address, process: process, zone: zone, disk: node.diskID)
        registration.hasRecentRedisCommands = true
        registration.redisAddress = redis?.ordinary
        registration.redisClusterAddress = redis?.cluster
        while true {
            let expected = try await registry.read().entries.first { $0.key == key }?.revision ?? 0
            let change = RegistryChange(key: key, expected: expected, value: registration.json)
            if case .written(let incarnation)? = try await registry.replace([change]).first {
                return node.claimDisk(incarnation: incarnation)
            }
        }
    }
}
