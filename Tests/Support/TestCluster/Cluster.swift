// TestCluster starts the real processes of all Swift tests and tools: servers, etcd and network namespaces.
// `Cluster.started()` is the reference cluster. A test that needs something else says so in `Cluster.Options`.

package import Foundation
internal import Synchronization

/// Passes connections on to a server, so that a test can disturb them.
package protocol ServerProxy: Sendable {
    /// The port of 127.0.0.1 to which clients and other nodes connect.
    var port: Int { get }
}

/// Real servers, with their registry, certificates and files. All its processes are killed with this object.
package final class Cluster: Sendable {
    /// Returns the command that runs a process, such as one that enters a control group. Its argument is a node's name,
    /// or `etcd-` and the name of a member.
    package typealias Launcher = @Sendable (String) throws -> [String]

    /// The defaults are the reference cluster, which docs/guides/install.md installs: `shardkv init` with its defaults,
    /// three nodes with disks, an etcd of three members, TLS and tokens.
    package struct Options: Sendable {
        package enum Placement: Sendable {
            /// The planner places the shards. The values are more options of `shardkv init`.
            case planned([String])
            /// A map file. Each list has the node numbers of one shard. Without lists the caller writes the file.
            case mapFile([[Int]])
        }

        package enum Registry: Sendable {
            /// Each member has the name of a node, beginning with n1.
            case etcd(members: Int)
            /// An etcd that runs already, with the options that reach it. The location ends in a prefix for the keys.
            case existing(location: String, options: [String])
            /// A directory that `--registry` names.
            case directory
            /// No `--registry`: the servers choose a directory below the cluster's own.
            case unspecified
        }

        /// The nodes are n1, n2 and so on.
        package var nodeCount = 3
        /// More nodes that have an address and a certificate, but that only `start(_:)` starts.
        package var spares: [String] = []
        package var placement = Placement.planned([])
        /// Whether the map file turns hash tags on.
        package var hasHashTags = false
        package var registry = Registry.etcd(members: 3)
        package var hasDisks = true
        /// TLS, also to etcd, and tokens.
        package var isSecure = true
        package var serverOptions: [String] = []
        /// Each node runs on the machine of its name. If this is nil, all listen on 127.0.0.1.
        package var hosts: Hosts?
        /// The nodes' ports on 127.0.0.1, or nil for free ones.
        package var ports: [Int]?
        /// Makes the proxy through which all others reach a node, given the node's own port. If this is nil, there are
        /// no proxies.
        package var proxy: (@Sendable (_ node: String, _ port: Int) throws -> any ServerProxy)?
        package var launcher: Launcher = { _ in [] }
        package var binary = Binary.path
        /// The directory for all files and logs, which the caller removes, or nil for a temporary directory.
        package var directory: URL?

        package init() {}
    }

    /// The port of a node that has a machine of its own.
    package static let standardPort = 9000

    package let options: Options
    package let nodes: [String]
    package let proxies: [String: any ServerProxy]
    package let etcd: Etcd?
    /// Those of the nodes, and that of `operator` for etcd, or nil if the cluster is not secure.
    package let certificates: TestCertificates?
    /// A token with all permissions, or nil if the cluster is not secure.
    package let token: String?
    private let ports: [String: Int]
    private let folder: Folder
    private let processes = Mutex<[String: RunningProcess]>([:])
    /// The nodes that use the second addresses of their machines.
    private let moved = Mutex<Set<String>>([])

    /// Chooses the ports and writes the files. It starts neither etcd nor a server.
    package init(_ options: Options = Options()) throws {
        let folder = try Folder(options.directory)
        let nodes = (1...options.nodeCount).map { "n\($0)" }
        let names = nodes + options.spares
        let numbers =
            try options.ports ?? names.map { _ in options.hosts == nil ? try freePorts(1)[0] : Self.standardPort }
        let ports = Dictionary(uniqueKeysWithValues: zip(names, numbers))
        var proxies: [String: any ServerProxy] = [:]
        for (node, port) in ports {
            proxies[node] = try options.proxy?(node, port)
            try FileManager.default.createDirectory(
                at: folder.url.appending(path: node),
                withIntermediateDirectories: true
            )
        }
        let certificates = options.isSecure ? try TestCertificates(Self.subjects(names, on: options.hosts)) : nil
        if case .etcd(let members) = options.registry {
            etcd = try Etcd(
                members: Array(nodes.prefix(members)),
                hosts: options.hosts,
                certificates: certificates,
                launcher: options.launcher,
                directory: folder.url
            )
        } else {
            etcd = nil
        }
        token = options.isSecure ? try Self.makeToken(options.binary, in: folder) : nil
        self.options = options
        self.folder = folder
        self.nodes = nodes
        self.ports = ports
        self.proxies = proxies
        self.certificates = certificates
        if case .mapFile(let shards) = options.placement, !shards.isEmpty { try writeMap(shards) }
    }

    deinit {
        processes.withLock { $0 = [:] }
        etcd?.signal(SIGKILL)
    }

    /// Starts a cluster, and returns when it is ready.
    package static func started(_ options: Options = Options()) async throws -> Cluster {
        let cluster = try Cluster(options)
        try await cluster.start()
        try await cluster.waitReady()
        return cluster
    }

    private static func subjects(_ nodes: [String], on hosts: Hosts?) -> [String] {
        nodes.map { "\($0)@\(hosts?.allAddresses(of: $0).joined(separator: ",") ?? "127.0.0.1")" } + ["operator"]
    }

    private static func makeToken(_ binary: String, in folder: Folder) throws -> String {
        let file = folder.url.appending(path: "tokens").path
        let command = try Child(
            [binary, "token", "tests", "--allow", "read,write,administer", "--file", file],
            log: folder.url.appending(path: "token"),
            errors: folder.newLog("token")
        )
        command.join()
        guard command.hasSucceeded else { throw HarnessError("\(binary) cannot make a token") }
        return command.output.trimmingCharacters(in: .newlines)
    }

    // MARK: Files and addresses

    package var directory: URL { folder.url }
    package var mapPath: String { directory.appending(path: "map.json").path }
    /// Keeps the registry that servers choose without `--registry` inside the cluster's directory.
    package var environment: [String: String] { ["XDG_STATE_HOME": directory.path] }
    package var url: String { "shardkv://" + nodes.map(address).joined(separator: ",") }

    /// The variables that give a client the permission to do everything.
    package var credentials: [String: String] {
        ["SHARDKV_TLS_CA": certificates?.authority, "SHARDKV_TOKEN": token].compactMapValues { $0 }
    }

    /// The value of `--registry`, or nil if the servers get none.
    package var registry: String? {
        switch options.registry {
        case .etcd: etcd?.location
        case .existing(let location, _): location
        case .directory: directory.appending(path: "registry").path
        case .unspecified: nil
        }
    }

    /// The options with which servers and commands reach the registry.
    package var registryOptions: [String] {
        let location = registry.map { ["--registry", $0] } ?? []
        if case .existing(_, let more) = options.registry { return location + more }
        guard etcd != nil, let certificates else { return location }
        return location + certificates.etcdOptions(as: "operator")
    }

    package func dataPath(_ node: String) -> String { directory.appending(path: "\(node)/data").path }

    /// The port on which a node listens, behind its proxy if it has one.
    package func port(_ node: String) -> Int { ports[node]! }

    /// Where others reach a node, as `host:port`.
    package func address(_ node: String) -> String { "\(host(node)):\(publicPort(node))" }

    /// All addresses at which a node may run, as `host:port`.
    package func possibleAddresses(_ node: String) -> [String] {
        (options.hosts?.allAddresses(of: node) ?? [host(node)]).map { "\($0):\(publicPort(node))" }
    }

    /// Gives a node the other address of its machine, from its next start on. Its member of etcd stays where it is.
    package func move(_ node: String) { moved.withLock { $0.formSymmetricDifference([node]) } }

    /// Replaces the files of all certificates. No process may start meanwhile.
    package func renewCertificates(days: Int) throws {
        try certificates?.make(Self.subjects(nodes + options.spares, on: options.hosts), days: days)
    }

    private func host(_ node: String) -> String {
        guard let hosts = options.hosts else { return "127.0.0.1" }
        return (moved.withLock { $0.contains(node) } ? hosts.secondAddresses : hosts.addresses)[node]!
    }

    private func publicPort(_ node: String) -> Int { proxies[node]?.port ?? port(node) }

    /// A shard map in its original form, in which shard i belongs to the nodes with the numbers `shards[i - 1]`.
    package func mapText(_ shards: [[Int]], nodes: [String]? = nil) -> String {
        let nodeList = (nodes ?? self.nodes).map {
            #""\#($0)": {"address": "\#(host($0))", "port": \#(publicPort($0))}"#
        }
        let shardList = shards.enumerated().map { index, members in
            "\"\(index + 1)\": [\(members.map { "\"n\($0)\"" }.joined(separator: ", "))]"
        }
        return """
            {"numShards": \(shards.count), "nodes": {\(nodeList.joined(separator: ", "))},
             "shards": {\(shardList.joined(separator: ", "))}\(options.hasHashTags ? ", \"hashTags\": true" : "")}
            """
    }

    package func writeMap(_ shards: [[Int]], nodes: [String]? = nil, to path: String? = nil) throws {
        try Data(mapText(shards, nodes: nodes).utf8).write(to: URL(filePath: path ?? mapPath), options: .atomic)
    }

    // MARK: Servers

    /// The newest process of each node that was started, unless `stop(_:)` has ended it.
    package var servers: [String: RunningProcess] { processes.withLock { $0 } }

    /// What the servers have logged, for the message of a failed expectation.
    package var logs: String {
        servers.sorted { $0.key < $1.key }.map { "\($0): \($1.errors)" }.joined(separator: "\n")
    }

    package func server(_ node: String) -> RunningProcess { servers[node]! }

    /// Starts etcd and all nodes at the same moment, as a boot of all machines does, and bootstraps a planned cluster.
    package func start() async throws {
        for member in etcd?.names ?? [] { try etcd?.launch(member) }
        for node in nodes { try start(node) }
        try await bootstrap()
    }

    /// Runs `shardkv init` if the cluster is planned.
    package func bootstrap() async throws {
        guard case .planned(let more) = options.placement else { return }
        _ = try await etcd?.leader()
        let words = ["init", "--nodes", "\(nodes.count)"] + more + registryOptions
        let result = try await RunningProcess(words, executable: options.binary).finish()
        guard result.exitCode == 0 else { throw HarnessError("init failed: \(result.errors)") }
    }

    /// Starts a node. Its previous process is killed, unless the caller still holds it.
    /// - Parameters:
    ///   - options: more options of the server. They override those of the cluster.
    ///   - command: runs the server; its words go before the server's.
    package func start(_ node: String, map: String? = nil, options: [String] = [], by command: [String] = []) throws {
        let process = try launch(node, map: map, options: options, by: command)
        _ = processes.withLock { $0.updateValue(process, forKey: node) }
    }

    /// Starts a process of a node that belongs to the caller, and not to `servers`.
    package func launch(
        _ node: String,
        map: String? = nil,
        options more: [String] = [],
        by command: [String] = [],
        environment variables: [String: String] = [:]
    ) throws -> RunningProcess {
        var words = ["server", "--node", node] + registryOptions
        switch options.placement {
        case .planned: words += ["--address", address(node)]
        case .mapFile: words += ["--shardmap", map ?? mapPath]
        }
        if proxies[node] != nil { words += ["--listen", "127.0.0.1:\(port(node))"] }
        if options.hasDisks { words += ["--data-dir", dataPath(node)] }
        if !options.hasDisks, !more.contains("--data-dir"), !options.serverOptions.contains("--data-dir") {
            words += ["--durability", "memory"]
        }
        if let certificates {
            words += ["--tls-certificate", certificates.certificate(node), "--tls-key", certificates.key(node)]
            words += ["--tls-ca", certificates.authority, "--tokens", directory.appending(path: "tokens").path]
        } else if options.hosts != nil {
            words.append("--insecure")
        }
        return try RunningProcess(
            words + options.serverOptions + more,
            executable: options.binary,
            by: options.launcher(node) + (options.hosts?.enter(node) ?? []) + command,
            environment: environment.merging(variables) { $1 },
            log: folder.newLog(node)
        )
    }

    /// Kills a node if it runs, and removes it from `servers`.
    package func stop(_ node: String) async {
        let process = processes.withLock { $0.removeValue(forKey: node) }
        process?.signal(SIGKILL)
        await process?.wait()
    }

    /// Sends a signal to all servers at once, and waits until they have exited.
    package func stopAll(_ signal: Int32) async throws {
        for server in servers.values { server.signal(signal) }
        for server in servers.values { _ = try await server.finish() }
    }

    // MARK: Commands

    /// Starts a command of `shardkv` with the address of this cluster, and with credentials that allow everything.
    /// Its calls are `patient`.
    /// - Parameter isLogged: its output and its errors go to one file in the cluster's directory.
    package func command(_ words: [String], input: [UInt8]? = nil, isLogged: Bool = false) throws -> RunningProcess {
        let target = if case .planned = options.placement { ["--url", url] } else { ["--shardmap", mapPath] }
        return try RunningProcess(
            patient(words) + target,
            executable: options.binary,
            input: input,
            environment: environment.merging(credentials) { $1 },
            log: isLogged ? folder.newLog("command-\(words[0])") : nil
        )
    }

    /// Runs `command(_:)` until it exits.
    @discardableResult
    package func run(_ words: String...) async throws -> Finished { try await command(words).finish() }

    /// Waits until every node serves the shards that the map gives it.
    /// - Throws: after `seconds`, an error with the cluster's status and the logs of its servers.
    package func waitReady(map: String? = nil, seconds: Int = waitLimitSeconds) async throws {
        let words = ["status", "--wait-ready", "\(seconds)"]
        let status = try map.map { try RunningProcess(words + ["--shardmap", $0]) } ?? command(words)
        let result = try await status.finish(within: seconds + 60)
        guard result.exitCode == 0 else {
            throw HarnessError("the cluster is not ready after \(seconds) s:\n\(result.text)\(result.errors)\n\(logs)")
        }
    }

    @discardableResult
    package func set(_ key: String, _ value: String, _ more: String...) async throws -> Finished {
        try await command(["set", key, value] + more).finish()
    }

    package func get(_ key: String, _ more: String...) async throws -> Finished {
        try await command(["get", key] + more).finish()
    }

    /// The cluster's status as JSON.
    package func status() async throws -> String { try await run("status", "--json").text }

    /// Runs lines of `shardkv shell`, and returns the lines that it printed. Its exit code must tell whether one
    /// failed.
    package func shell(_ commands: [String], _ more: String...) async throws -> [String] {
        let input = Array((commands.joined(separator: "\n") + "\n").utf8)
        let result = try await command(["shell"] + more, input: input).finish()
        let lines = result.text.split(separator: "\n", omittingEmptySubsequences: false).dropLast().map(String.init)
        guard result.exitCode == (lines.contains { $0.hasPrefix("ERROR") } ? 2 : 0) else {
            throw HarnessError("the shell exited with \(result.exitCode): \(result.errors)")
        }
        return lines
    }

    /// Runs writes in `shardkv shell`, and throws if one fails. A test must not go on without the data that it needs.
    package func fill(_ writes: [String]) async throws {
        if let reply = try await shell(writes).first(where: { $0 != "OK" }) {
            throw HarnessError("a write failed: \(reply)\n\(logs)")
        }
    }
}
