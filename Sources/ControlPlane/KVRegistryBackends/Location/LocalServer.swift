/// A server that starts without `--registry`, and the data directories that it can see.
package struct LocalServer {
    let node: String
    let process: UInt64
    /// An absolute path, or nil if the server keeps its records only in memory. The directory may not exist yet.
    let dataDirectory: String?
    let clusterOfData: (_ directory: String, _ node: String) -> String?

    /// - Parameter clusterOfData: returns the id of the cluster for which a directory holds a node's data, or nil if
    ///   the directory holds no data of that node.
    package init(
        node: String,
        process: UInt64,
        dataDirectory: String? = nil,
        clusterOfData: @escaping (_ directory: String, _ node: String) -> String? = { _, _ in nil }
    ) {
        self.node = node
        self.process = process
        self.dataDirectory = dataDirectory.map(RegistryLocation.absolute)
        self.clusterOfData = clusterOfData
    }

    /// The id of the cluster whose data this server has.
    var cluster: String? { dataDirectory.flatMap { clusterOfData($0, node) } }

    /// Returns the id of the cluster whose data one of `nodes` has in a directory that is named like this server's:
    /// data/n2 for data/n1, or n2/data for n1/data.
    func clusterOfNeighbors(_ nodes: Set<String>) -> String? {
        func fileName(_ node: String) -> String { node.replacing("/", with: "_") }
        guard let dataDirectory, let name = dataDirectory.ranges(of: fileName(node)).last else { return nil }
        for other in nodes.sorted() {
            var directory = dataDirectory
            directory.replaceSubrange(name, with: fileName(other))
            if let cluster = clusterOfData(directory, other) { return cluster }
        }
        return nil
    }

    /// Returns the data directory that a node has last used with a registry, if the node's data is still there.
    func intactDirectory(of node: String, in registry: LocalRegistry) -> String? {
        guard let directory = registry.dataDirectory(of: node), let cluster = clusterOfData(directory, node) else {
            return nil
        }
        return cluster == registry.cluster ? directory : nil
    }

    /// Whether this server, which has no data, belongs to a stopped cluster of which other `nodes` still have data.
    ///
    /// It does if it has lost its disk, is a new node with a disk, or has never had a disk. A server that leaves its
    /// intact data directory aside, or drops `--data-dir`, asks for a new cluster.
    func continues(_ registry: LocalRegistry, with nodes: Set<String>) -> Bool {
        guard intactDirectory(of: node, in: registry) == nil else { return false }
        guard dataDirectory != nil || (try? registry.contents())?.hasDisk[node] == false else { return false }
        return nodes.contains { intactDirectory(of: $0, in: registry) != nil }
    }
}
