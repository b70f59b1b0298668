import KVCore
import KVMetadata
import KVPlanner
import KVRegistry
import KVShardMap
import KVWire

/// Computes the next generation of a registry from the copies that nodes have reported (rule R19 of
/// docs/internals/replication.md). It does no I/O.
///
/// A *witness* is a node that has reported, and remembers each view in which it has acknowledged anything: its process
/// has run all along, or it has restarted with its disk intact. Every other node counts as restarted without its disk.
///
/// A node that an earlier rebuild has left out may report again, once that rebuild's registry is lost too. Its report
/// counts for nothing: it has never promised the generation in which the others have gone on.
struct RebuildPlan {
    /// For how many views a rebuild allows that no report has, if they may have run ahead of the clock.
    private static let unseenViews: UInt64 = 16

    /// The reports of the nodes that take part.
    let reports: [String: GetRegistryCopyResponse]
    /// The nodes that have reported, but that an earlier rebuild has left out.
    let leftOutNodes: Set<String>
    /// The addresses of the nodes that were not found at their earlier ones.
    private let moved: [String: NodeAddress]
    /// The newest entries of the keys other than views and registrations.
    private var others: [String: RegistryEntry] = [:]
    private var views: [Int: (view: ShardView, generation: UInt64)] = [:]
    private var registrations: [String: NodeRegistration] = [:]
    private var map: ShardMap?
    /// The nodes that have not reported, although they have run and the map or a view names them.
    private(set) var silentNodes: [String] = []
    /// The nodes that have reported, but have restarted with a damaged disk or with another one.
    private(set) var nodesWithoutDisk: [String] = []

    /// - Throws: if no node knows the cluster, or the newest value of a key cannot be read.
    init(_ all: [String: GetRegistryCopyResponse], moved: [String: NodeAddress]) throws(RPCError) {
        let generation = RegistryGeneration.of(all.values.lazy.flatMap(\.entries).map(\.revision).max() ?? 0)
        let reports = all.filter { $0.value.generation >= generation || $0.value.entries.isEmpty }
        self.reports = reports
        self.moved = moved.filter { reports[$0.key] != nil }
        leftOutNodes = Set(all.keys).subtracting(reports.keys)
        var newest = RegistryCopy()
        for entry in reports.sorted(by: { $0.key < $1.key }).flatMap(\.value.entries) {
            _ = newest.take(RegistryEntry(entry))
            if let shard = Self.shard(of: entry.key), let view = try? ShardView(json: entry.value) {
                take(view, of: shard, generation: RegistryGeneration.of(entry.revision))
            }
        }
        guard newest.knowsCluster else { throw RPCError(.failedPrecondition, "no node has a copy of the registry") }
        for entry in newest.entries {
            do throws(RegistryValueError) { try take(entry) } catch {
                throw RPCError(.failedPrecondition, "the nodes' copy of \(entry.key) is unreadable: \(error)")
            }
        }
        map = others["map"].flatMap { try? ShardMap(json: $0.value) }
        if let map, !self.moved.isEmpty {
            do throws(ShardMapError) {
                others["map"] = RegistryEntry(
                    key: "map",
                    value: Array(try map.moving(self.moved).json().utf8),
                    revision: 0
                )
            } catch { throw RPCError(.failedPrecondition, "no shard map can have these addresses: \(error.summary)") }
        }
        let nodes = nodesInUse
        silentNodes = nodes.filter { all[$0] == nil }
        nodesWithoutDisk = nodes.filter { all[$0] != nil && !isWitness($0) && registrations[$0]?.disk != nil }
    }

    private static func shard(of key: String) -> Int? { key.hasPrefix("shard/") ? Int(key.dropFirst(6)) : nil }

    private mutating func take(_ entry: RegistryEntry) throws(RegistryValueError) {
        if Self.shard(of: entry.key) != nil {
            _ = try ShardView(json: entry.value)
        } else if entry.key.hasPrefix("node/") {
            var registration = try NodeRegistration(json: entry.value)
            registration.incarnation = registration.incarnation ?? entry.revision
            registrations[String(entry.key.dropFirst(5))] = registration
        } else {
            others[entry.key] = entry
        }
    }

    /// Keeps the newest view. A node that has not noticed a stale registry may have made views of its own there, which
    /// have greater numbers but took no writes. So the last view that took writes counts first.
    private mutating func take(_ view: ShardView, of shard: Int, generation: UInt64) {
        let rank = views[shard].map { ($0.generation, $0.view.lastWritable, $0.view.number) } ?? (0, 0, 0)
        if (generation, view.lastWritable, view.number) > rank { views[shard] = (view, generation) }
    }

    // MARK: Nodes

    func knows(_ node: String) -> Bool { registrations[node] != nil || map?.nodes[node] != nil }

    var hasMovedNodes: Bool { !moved.isEmpty }

    private var nodesInUse: [String] {
        let replicas = views.values.flatMap { $0.view.replicas + $0.view.holders.map(\.replica) }
        let inUse = map.map { Set($0.nodeNames).union(replicas.map(\.node)) } ?? Set(registrations.keys)
        return inUse.filter { registrations[$0] != nil }.sorted()
    }

    private var haveAllKeptRunning: Bool {
        silentNodes.isEmpty && leftOutNodes.isEmpty && reports.values.allSatisfy(\.isRegistered)
    }

    private func isWitness(_ node: String) -> Bool {
        guard let report = reports[node] else { return false }
        return report.isRegistered || report.disk != 0 && report.disk == registrations[node]?.disk
    }

    /// Whether the replica's node has its disk again, after it has run with another. That node is no witness, but a
    /// recovery must wait for its copy.
    private func hasReturned(_ replica: ShardView.Replica) -> Bool {
        !isWitness(replica.node) && replica.hasDisk && reports[replica.node]?.disk == replica.disk
    }

    // MARK: Shards

    /// The shards that may have committed entries in a view which no witness knows.
    var doubtfulShards: [Int] { views.filter { !suspects(in: $0.value.view, of: $0.key).isEmpty }.keys.sorted() }

    /// Returns the replicas that may have gone on without the others, unseen. There are none unless enough nodes for
    /// a commit may have forgotten a view.
    private func suspects(in view: ShardView, of shard: Int) -> [ShardView.Replica] {
        // Views that claim no copies may have successors that the disks lack. A recovery allows for that, but a member
        // that still runs does not.
        let needsMemory = view.durableCopies == 0 && view.members.contains { reports[$0.node]?.isRegistered == true }
        func mayHaveForgotten(_ node: String) -> Bool {
            !isWitness(node) || needsMemory && reports[node]?.isRegistered == false
        }
        let nodes = Set(nodesInUse).union(reports.keys).filter { registrations[$0] != nil && mayHaveForgotten($0) }
        guard nodes.count >= min(view.minMembers, map?.minMembers(of: shard) ?? 1) else { return [] }
        return view.replicas.filter { mayHaveForgotten($0.node) }
    }

    /// Returns the view under a new number. If the shard is doubtful, the view assumes the worst: the suspects have
    /// dropped all others. A recovery then picks the best copy that is left, and reports the loss (R10).
    private func successor(of view: ShardView, shard: Int, wall: WallTime) -> ShardView {
        var next = view
        next.number = max(
            view.number + 1 + (haveAllKeptRunning ? 0 : Self.unseenViews),
            ShardView.leastNumber(wallMilliseconds: wall.milliseconds)
        )
        let suspects = suspects(in: view, of: shard)
        if !suspects.isEmpty {
            let dropped = view.replicas.filter { !suspects.contains($0) || hasReturned($0) }.map { replica in
                let leftIn = view.members.contains(replica) ? next.number : 0
                return ShardView.Former(replica: replica, leftIn: leftIn, wallMilliseconds: wall.milliseconds)
            }
            let earlier = view.former.filter { old in
                guard isWitness(old.replica.node) else { return hasReturned(old.replica) }
                return !suspects.contains { $0.node == old.replica.node } && view.member(old.replica.node) == nil
            }
            next.former = earlier + dropped.filter { new in !earlier.contains { $0.replica.node == new.replica.node } }
            next.members = suspects
            next.joining = []
            next.durableCopies = 0
            for index in next.former.indices { next.former[index].minPosition = nil }
            for index in suspects.indices where !isWitness(suspects[index].node) { next.members[index].disk = nil }
        }
        if !suspects.isEmpty || next.members.count >= next.minMembers { next.lastWritable = next.number }
        return next
    }

    // MARK: The result

    /// The entries of the new generation. Their revisions mean nothing.
    /// - Parameter wall: the earliest time that may be the right one.
    func entries(wall: WallTime) -> [RegistryEntry] {
        var entries = Array(others.values)
        for (node, var registration) in registrations {
            registration.address = moved[node] ?? registration.address
            // Without an incarnation of its own, the entry stands for a new process.
            if !isWitness(node) {
                registration.incarnation = nil
                registration.disk = nil
            }
            entries.append(RegistryEntry(key: "node/\(node)", value: registration.json, revision: 0))
        }
        for (shard, known) in views {
            let view = successor(of: known.view, shard: shard, wall: wall)
            entries.append(RegistryEntry(key: "shard/\(shard)", value: view.json, revision: 0))
        }
        return entries.sorted { $0.key < $1.key }
    }
}
