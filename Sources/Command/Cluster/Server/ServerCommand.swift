public import ArgumentParser
import CLinux
import Glibc
import KVCore
import KVEventLoop
import KVMetadata
import KVNode
import KVOperations
import KVRegistry
import KVRegistryBackends
import KVShardMap
public import Logging
import ShardKV
import ShardKVServer

#if ABLATIONS
    public import KVMembership
#endif

/// `shardkv server`: builds a `NodeServer.Configuration` from the options, and runs the node until it shuts down.
struct ServerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "server",
        abstract: "Run one node of a cluster.",
        discussion: """
            Serves the shards that the shard map assigns to this node, and reloads the map file when it changes. The \
            node copies newly assigned shards from other nodes, and keeps reassigned shards until their new nodes have \
            copied them.

            On SIGTERM or SIGINT, the server hands over its shards and stops. It exits with code 2 if some records \
            could not be written to disk, and with code 3 if it held the last copy of some records in memory. On \
            SIGHUP, the server reloads certificates and tokens.

            Without --registry or --shardmap, the server runs a single-node cluster at 127.0.0.1:9000.

            You can also set each option with an environment variable, such as SHARDKV_SERVER_MAX_MEMORY=4GiB or \
            SHARDKV_SERVER_INSECURE=true. Command-line options take precedence.

            EXAMPLES
              shardkv server
              shardkv server --registry etcd://10.0.0.1:2379 --data-dir data --zone a --insecure     # see shardkv init
              shardkv server --shardmap shardmaps/test-3-node.json --node n1
              shardkv server --shardmap map.json --node n1 --max-memory 4GiB --threads 4
            """
    )

    static var defaultNode: String { NodeServer.Configuration.hostName }

    private static let maxThreads = 256

    @Option(
        help: "The shard map file, which is reloaded when it changes. Not needed in a planned cluster.",
        completion: .file(extensions: ["json"])
    )
    var shardmap: String?

    @Option(help: ArgumentHelp("The name of this node. The default is the host name.", valueName: "name"))
    var node = ServerCommand.defaultNode

    @Option(help: "This node's failure domain in a planned cluster, such as a rack. (default: the node's host)")
    var zone: String?

    @Option(
        help: """
            The HOST:PORT advertised to clients and other nodes in a planned cluster. (default: --listen, or the host \
            name with port 9000)
            """
    )
    var address: NodeAddress?

    @Option(help: "Serve gRPC at this HOST:PORT. Any node accepts requests for any key. See docs/guides/grpc.md.")
    var grpcListen: NodeAddress?

    @Option(
        help: """
            Serve the Redis protocol at this HOST:PORT. Any node accepts any command. See \
            docs/guides/redis-clients.md.
            """
    )
    var redisListen: NodeAddress?

    @Option(
        help:
            "The HOST:PORT of the Redis port, as advertised to Sentinel and Cluster clients. (default: --redis-listen)"
    )
    var redisAddress: NodeAddress?

    @Option(
        help: """
            Open a second Redis port at this HOST:PORT, where the node acts as a Redis Cluster master. See \
            docs/guides/redis-clients.md. (default: SHARDKV_REDIS_CLUSTER_LISTEN)
            """
    )
    var redisClusterListen: NodeAddress?

    @Option(
        help: "The HOST:PORT of the Cluster port, as advertised to Cluster clients. (default: --redis-cluster-listen)"
    )
    var redisClusterAddress: NodeAddress?

    /// For tests of large Redis collections.
    @Flag(help: .private)
    var redisTinyPages = false

    @Option(parsing: .unconditional, help: "The number of event loop threads. See docs/concepts/sizing.md#cpu.")
    var threads = 1

    @Option(
        parsing: .unconditional,
        help: """
            The load shedding threshold. While the clients of a token send more requests than the server can handle, \
            their requests are rejected after waiting this long, or for 25% of their timeout. Use 0 to disable load \
            shedding.
            """
    )
    var maxWait: Duration = .milliseconds(100)

    @Option(
        parsing: .unconditional,
        help: """
            The memory limit for records and all work in progress, or 0 for no limit. At the limit, writes are \
            rejected. All tokens share the limit. The default is 75% of the container's memory limit or of the host's \
            RAM.
            """
    )
    var maxMemory = ByteSize(bytes: ControlGroup.availableMemoryBytes / 4 * 3)

    @Option(
        parsing: .unconditional,
        help: """
            The part of --max-memory for incomplete requests and unread responses. Above this limit, the server closes \
            the connection that uses the most memory. (default: half of the memory not reserved for records, or 512MiB \
            without a memory limit)
            """
    )
    var maxConnectionMemory: ByteSize?

    @Option(
        parsing: .unconditional,
        help: """
            The maximum number of connections. Of these, 25% (at most 64) are reserved for other nodes and operators. \
            The established connections of other nodes are exempt while the open file limit has room for them. \
            (default: as many as the open file limit allows, up to one per 64KiB of --max-memory)
            """
    )
    var maxConnections: Int?

    @Option(
        parsing: .unconditional,
        help: "Disconnect a client that sends or reads fewer bytes per second than this."
    )
    var minClientRate = ByteSize(bytes: ServerConfiguration.defaultLeastBytesPerSecond)

    @Option(help: "How long to wait after SIGTERM for other nodes to take over this node's shards.")
    var drainTimeout: Duration = .seconds(10)

    @Option(
        parsing: .unconditional,
        help: """
            The maximum rate at which this node copies under-replicated shards, in bytes per second, or 0 for no \
            limit. Other shards move at 25% of this rate.
            """
    )
    var copyRate = ByteSize(bytes: 64 * 1024 * 1024)

    @OptionGroup var registry: RegistryOptions

    @Option(
        help: "Persist records in this directory, so that they survive a restart. Each node needs its own directory."
    )
    var dataDir: String?

    /// For scripts/run-cluster.sh, which starts all servers of a map: the folder that holds their registry.
    @Option(help: .private)
    var runFolder: String?

    @OptionGroup(title: "Settings of a new cluster (later: shardkv settings)") var settings: SettingsOptions

    @Option(help: "Serve the dashboard, /healthz, /readyz and /metrics (Prometheus) over HTTP at this HOST:PORT.")
    var adminListen: NodeAddress?
    @OptionGroup(title: "Security") var security: ServerSecurityOptions
    @OptionGroup(title: "Security") var secret: ClusterSecretOption

    #if ABLATIONS
        @Option(help: .hidden)
        var unsafeOff: [Ablation] = []
    #endif

    @Option(help: "The log level: trace, debug, info, notice, warning, error or critical.")
    var logLevel = Logger.Level.info

    func validate() throws {
        if isSingleNode, node != Self.defaultNode || zone != nil {
            throw ValidationError("Give --registry to join a planned cluster, or --shardmap FILE")
        }
        if !(1...Self.maxThreads).contains(threads) { throw ValidationError("--threads must be 1…\(Self.maxThreads)") }
        if (1..<1 << 20).contains(maxMemory.bytes) {
            throw ValidationError("--max-memory is below 1MiB: add a unit, as in 8GiB")
        }
        if let dataDir { try LocalPath.require(dataDir, for: "--data-dir") }
        if maxWait < .zero { throw ValidationError("--max-wait must not be negative") }
        if let maxConnections, maxConnections < 1 { throw ValidationError("--max-connections must be above 0") }
        if let maxConnectionMemory, maxMemory.bytes > 0, maxConnectionMemory.bytes >= maxMemory.bytes {
            throw ValidationError("--max-connection-memory must be below --max-memory, of which it is a part")
        }
        if drainTimeout < .zero { throw ValidationError("--drain-timeout must not be negative") }
    }

    func run() async throws {
        let log = LogQueue.standardError
        defer { log.flush() }
        do {
            try await withCluster().serve(log, asSingleNode: isSingleNode)
        } catch {
            // Send the final error through the log queue too, so that a blocked standard error cannot prevent the exit.
            let failure = error as? CommandFailure ?? CommandFailure("\(error)")
            log.write(failure.line + "\n")
            throw CommandFailure("", exitCode: failure.exitCode)
        }
    }

    private func serve(_ log: LogQueue, asSingleNode: Bool) async throws {
        let signals = ServerSignals()
        var logger = Logger(label: node) { StreamLogHandler(label: $0, stream: log) }
        logger.logLevel = logLevel
        OpenFileLimit.raise()
        linux_disable_huge_pages()
        warnAboutExposedSecrets(logger)
        var admin: AdminServer?
        if let adminListen {
            admin = try await AdminServer.start(at: adminListen, dataDirectory: dataDir, logger: logger)
        }
        let serverConfiguration = try configuration(asSingleNode: asSingleNode)
        let server = try await NodeServer.start(serverConfiguration, logger: logger)
        admin?.show(server)
        do throws(ShutdownFailure) {
            try await server.run(signals)
        } catch {
            throw CommandFailure(error.description, exitCode: error.exitCode)
        }
    }

    /// Warns about secret files that all users can access. This is not an error, because container platforms mount
    /// secrets that way by default.
    private func warnAboutExposedSecrets(_ logger: Logger) {
        let files: [(path: String?, unsafePermissions: mode_t)] = [
            (security.tlsKey ?? security.tlsCertificate, S_IROTH | S_IWOTH),
            (secret.clusterSecretFile, S_IROTH | S_IWOTH),
            (security.tokens, S_IWOTH),
        ]
        for file in files {
            guard let path = file.path else { continue }
            var status = stat()
            guard stat(path, &status) == 0 else { continue }
            guard status.st_mode & file.unsafePermissions != 0 else { continue }
            let octalMode = String(status.st_mode & 0o777, radix: 8)
            logger.warning("\(path) is open to all users (mode \(octalMode)): chmod 600 it")
        }
    }
}

extension ServerCommand {
    private func configuration(asSingleNode: Bool) throws -> NodeServer.Configuration {
        var server = NodeServer.Configuration(
            shardMapPath: shardmap,
            node: node,
            version: RootCommand.Version.ofThisBuild,
            security: try security.load(node: node)
        )
        let etcdSecurity: EtcdSecurity?
        do {
            etcdSecurity = try registry.security()
        } catch {
            throw CommandFailure(error.message)
        }
        server.etcdSecurity = etcdSecurity
        server.openRegistry = { [registry] () throws(RegistryError) in try registry.open(etcdSecurity) }
        server.address = address
        server.zone = zone
        server.grpcListen = grpcListen
        server.redis = try redisListener()
        server.hasTinyPages = redisTinyPages
        server.fileSecret = try secret.read()
        server.loops = ServerConfiguration(listeners: [], threadCount: threads)
        server.loops.maxWaitMilliseconds = UInt64(maxWait / .milliseconds(1))
        server.loops.leastBytesPerSecond = minClientRate.bytes
        server.memory = MemoryLimits(totalBytes: maxMemory.bytes, connectionBytes: maxConnectionMemory?.bytes)
        server.loops.maxConnections =
            maxConnections ?? min(OpenFileLimit.maxConnections, server.memory.connectionCount ?? .max)
        server.drainTimeout = drainTimeout
        server.copyOptions.bytesPerSecond = copyRate.bytes
        server.dataDirectory = dataDir
        server.settings = settings.change
        server.isSingleNode = asSingleNode
        server.runFolder = registry.location == nil ? runFolder : nil
        #if ABLATIONS
            server.ablations = Ablations(unsafeOff)
        #endif
        return server
    }
}

#if ABLATIONS
    extension Ablation: ExpressibleByArgument {}
#endif

extension Logger.Level: @retroactive ExpressibleByArgument {}
