import KVCore
import KVDiskLog
import KVMetadata
package import KVRegistry
import KVShardMap
package import KVWire

/// Decides whether a new process may register. It checks the registry against the running servers and the local disk,
/// to detect that the registry has lost writes (rule R12 of docs/internals/replication.md) or that this node is already
/// running (R10).
package struct RegistrationCheck: Sendable {
    /// Why a process must not register.
    package struct Objection: Error, Equatable, CustomStringConvertible {
        package let message: String
        /// Whether the registry is at fault, so that a rebuild would end the objection (R19).
        package let needsRebuild: Bool
        /// Whether the registry was rebuilt without the node's disk.
        package var isLeftOut = false

        package var description: String { message }
    }

    private let node: String
    private let registry: String
    package let entries: [RegistryEntry]

    /// - Parameters:
    ///   - registry: the registry's location.
    ///   - entries: all of the registry's entries, read after the servers answered.
    package init(node: String, registry: String, entries: [RegistryEntry]) {
        self.node = node
        self.registry = registry
        self.entries = entries
    }

    /// Checks a running server's HELLO. Returns why this process must not start, or nil if it may.
    package func objection(of hello: Hello) -> Objection? {
        let cluster = Self.clusterName(in: entries)
        guard hello.cluster == cluster else {
            let isLost = cluster == nil && hello.registry == Self.hash(ofRegistry: registry)
            return isLost
                ? outdated("\(hello.node) runs in cluster \(hello.cluster), which the registry does not have") : nil
        }
        if hello.node == node {
            let message =
                "node \(node) is already running; stop that process first, or start this one under another name"
            return Objection(message: message, needsRebuild: false)
        }
        let newest = entries.map(\.revision).max() ?? 0
        guard hello.registryRevision > newest else { return nil }
        return outdated("its revision is \(newest), and \(hello.node) has seen \(hello.registryRevision)")
    }

    /// Returns an objection if the node's disk was written under a newer registration than the registry has.
    package func objection(ofDisk incarnation: UInt64) -> Objection? {
        let registered = entries.first { $0.key == "node/\(node)" }?.revision ?? 0
        guard incarnation > registered else { return nil }
        // A new node may have crashed before it saved a copy of the registry, so that no rebuild could learn of it.
        let isLeftOut = RegistryGeneration.of(entries) > RegistryGeneration.of(incarnation)
        return isLeftOut ? leftOut : outdated("the data directory of \(node) is newer")
    }

    /// Returns an objection if the registry lacks something of the disk's copy, or was rebuilt without that disk.
    package func objection(of copy: RegistryCopy) -> Objection? {
        switch copy.standing(of: entries) {
        case .sound: nil
        case .stale: outdated("the data directory of \(node) \(entries.isEmpty ? "has a cluster" : "is newer")")
        case .rebuiltWithoutNode: objection(toClusterOf: copy) ?? leftOut
        }
    }

    /// Returns an objection if the registry holds another cluster. Its revisions then say nothing about the disk.
    func objection(toClusterOf copy: RegistryCopy) -> Objection? {
        guard let own = Self.clusterName(in: copy.entries), let other = Self.clusterName(in: entries), own != other
        else { return nil }
        let message =
            "the data belongs to cluster \(own), but the registry \(registry) holds cluster \(other): "
            + "check --registry and --data-dir"
        return Objection(message: message, needsRebuild: false)
    }

    /// The message for a node that took no part in a rebuild of the registry.
    package static func leftOut(_ node: String) -> String {
        "the registry was rebuilt without \(node), so it can only join as a new node: start it without its records. "
            + "If it has a data directory, \(LogError.howToBeginAnew)"
    }

    private static func clusterName(in entries: [RegistryEntry]) -> String? {
        entries.first { $0.key == "cluster" }.flatMap { try? ClusterIdentity(json: $0.value) }?.name
    }

    private var leftOut: Objection { Objection(message: Self.leftOut(node), needsRebuild: false, isLeftOut: true) }

    private func outdated(_ evidence: String) -> Objection {
        let advice = "if this is the right --registry, \(RegistryError.howToRepair)"
        return Objection(
            message: "the registry \(registry) has lost writes: \(evidence); \(advice)",
            needsRebuild: true
        )
    }

    /// Hashes a registry's location. For etcd it uses only the key prefix, because one etcd cluster has many addresses.
    static func hash(ofRegistry location: String) -> UInt64 {
        let path = location.trimmingPrefix("etcd://").drop { $0 != "/" }
        return Array(path.utf8).withUnsafeBytes(RoutingHash.fingerprint)
    }
}

extension RegistrationCheck.Objection {
    /// The objection of a starting process that has seen the registry lose writes.
    package init(rollback error: RegistryError) { self.init(message: error.message, needsRebuild: true) }
}
