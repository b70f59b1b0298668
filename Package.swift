// swift-tools-version: 6.3
import PackageDescription

let commonSettings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .enableUpcomingFeature("InferIsolatedConformances"),
    .enableUpcomingFeature("ImmutableWeakCaptures"),
    // An ablation disables one rule of the protocol, so that a test can show that the rule is necessary.
    .define("ABLATIONS", .when(configuration: .debug)),
]

/// A debug build compiles each module in one process, which saves about a quarter of the CPU time. The modules of the
/// client libraries have no unsafe flags, so that other packages can depend on them.
let wholeModuleFlags = ["-wmo", "-disable-batch-mode", "-no-emit-module-separately-wmo", "-num-threads", "2"]
let privateSettings = commonSettings + [.unsafeFlags(wholeModuleFlags, .when(configuration: .debug))]
let clientFolders = ["Shared/", "Client/"]

/// The server's modules check for overlapping accesses to a variable only in a debug build, because those checks would
/// take about 5% of a request's instructions.
let serverFolders = ["DataPlane/", "Server/", "Redis/"]
let serverSettings =
    privateSettings + [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))]

/// A plain `swift build` compiles neither the tools of the long runs nor the modules that only tests and those tools
/// use. The scripts get them by setting one of these variables.
let hasLongRunTools = Context.environment["SHARDKV_TARGETS"] != nil || Context.environment["SHARDKV_TEST_TIER"] != nil

/// Sources/README.md describes the modules. A target may import its transitive dependencies without listing them.
let package = Package(
    name: "shardkv",
    // The client needs `Mutex`, which came with macOS 15. The server runs only on Linux.
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "ShardKV", targets: ["ShardKV"]),
        .library(name: "ShardKVTesting", targets: ["ShardKVTesting"]),
        .executable(name: "shardkv", targets: ["ShardKVCommand"]),
        .executable(name: "shardkv-fake-cluster", targets: ["FakeCluster"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    targets: [
        // C code and system libraries
        .system("CProtobufC", pkgConfig: "libprotobuf-c", apt: ["libprotobuf-c-dev"]),
        .c("CKeyValueProto", ["CProtobufC"]),
        .c("CClusterProto", ["CKeyValueProto"]),
        .c("CGRPCProto", ["CProtobufC"]),
        .system("COpenSSL", pkgConfig: "openssl", apt: ["libssl-dev"]),
        .system("CNghttp2", pkgConfig: "libnghttp2", apt: ["libnghttp2-dev"]),
        .system("CZlib", pkgConfig: "zlib", apt: ["zlib1g-dev"]),
        .system("CLuaJIT", pkgConfig: "luajit", apt: ["libluajit-5.1-dev", "lua-cjson-dev"]),
        .c("CLinux"),
        .c("CSandbox"),
        .system("CEdit", pkgConfig: "libedit", apt: ["libedit-dev"]),
        .system("CSubreaper"),
        .system("CFloatText"),
        .system("CAddressSanitizer"),

        // Shared by clients and servers
        .module("Shared/KVCore"),
        .target(name: "KVRevision", path: "Sources/Shared/KVRevision", plugins: ["EmbedRevision"]),
        .plugin(
            name: "EmbedRevision",
            capability: .buildTool(),
            path: "Sources/Build/EmbedRevision",
            exclude: ["write-revision.sh"]
        ),
        .module("Shared/KVWire", ["CKeyValueProto", "KVCore"]),
        .module("Shared/KVShardMap", ["KVCore"]),
        .module("Shared/KVTLS", ["COpenSSL", "KVCore"]),

        // The Swift client
        .module("Client/KVClient", ["KVShardMap", "KVWire"]),
        .module("Client/KVConnections", ["KVShardMap", "KVTLS", "KVWire", .logging, .nioCore, .nioPosix]),
        .module("Client/ShardKV", ["KVClient", "KVConnections", .metrics]),
        .module("Client/ShardKVTesting", ["ShardKV"]),

        // The control plane
        .module("ControlPlane/KVRegistry"),
        .module("ControlPlane/KVMetadata", ["CClusterProto", "COpenSSL", "KVShardMap", "KVWire"]),
        .module("ControlPlane/KVPlanner", ["KVMetadata"]),
        .module("ControlPlane/KVRegistryBackends", ["CLinux", "KVMetadata", "KVConnections", "KVRegistry", .nioHTTP1]),
        .module("ControlPlane/KVMembership", ["KVPlanner", "KVRegistry"]),
        .module("ControlPlane/KVStatus", ["KVMembership"]),
        .module("ControlPlane/KVAdmin", ["KVStatus"]),

        // The data plane
        .module("DataPlane/KVDiskLog", ["CLinux", "KVCore"]),
        .module("DataPlane/KVStorage", ["CAddressSanitizer", "CLinux", "KVCore"]),
        .module("DataPlane/KVServerProtocol", ["KVMetadata"]),
        .module("DataPlane/KVReplica", ["KVDiskLog", "KVRedisCommands", "KVServerProtocol", "KVStatus", "KVStorage"]),
        .module("DataPlane/KVNode", ["KVAdmin", "KVReplica"]),

        // The server process
        .module("Server/KVEventLoop", ["CLinux", "KVServerProtocol", "KVTLS", .logging]),
        .module(
            "Server/KVGRPC",
            ["CGRPCProto", "CNghttp2", "CZlib", "KVEventLoop"],
            resources: [.embedInCode("Resources/services.protoset")]
        ),
        .module(
            "Server/ShardKVServer",
            ["KVConnections", "KVGRPC", "KVNode", "KVRedisPort", "KVRegistryBackends", "KVRedisLua"],
            resources: [.embedInCode("Admin/page.html")]
        ),

        // Redis compatibility
        .module("Redis/KVRedisKeys", ["KVWire"]),
        .module("Redis/KVRedisCommands", ["CFloatText", "COpenSSL", "KVRedisKeys", "KVShardMap"]),
        .module("Redis/KVRedisPort", ["KVEventLoop", "KVRedisCommands"]),
        .module("Redis/KVRedisLua", ["CLuaJIT", "CSandbox", "KVRedisCommands"]),
        .module("Redis/KVRedisImport", ["COpenSSL", "KVBackup"]),

        // Operational tools, and the command line
        .module("Operations/KVOperations", ["CLinux", "KVAdmin", "KVRedisCommands", "ShardKV"]),
        .module("Operations/KVBackup", ["KVOperations", "KVReplica"]),
        .module("Operations/KVSetup", ["KVOperations", "KVRegistryBackends"]),
        .module("Operations/KVStress", ["KVOperations", .histogram]),
        .program(
            "ShardKVCommand",
            [
                "CEdit", "CSubreaper", "KVRedisImport", "KVRevision", "KVSetup", "KVStress", "ShardKVServer",
                .argumentParser,
            ],
            path: "Sources/Command"
        ),

        // Tools and examples
        .tool("FakeCluster", ["KVServerProtocol", .argumentParser, .nioCore, .nioPosix]),
        .program("example-rate-limiter", ["ShardKV"], path: "examples/swift/RateLimiter"),
        .program("example-idempotency", ["ShardKV"], path: "examples/swift/Idempotency"),

        // Test support
        .support("PlannerModel", ["KVPlanner"]),
        .support("ConformanceVectors", ["TestCluster"]),
        .support("TestCluster"),
        .target(name: "CSerialTests", path: "Tests/Support/CSerialTests"),
        .support("TestTiers", ["CSerialTests", "TestCluster"]),
        .support("ClusterFixtures", ["ShardKV", "TestCluster"]),
        .support("KVHistory", ["KVShardMap", "KVWire"]),
        .support("Fuzzing", ["KVMetadata", "KVHistory"]),
        .program("RegistryWorker", ["KVRegistryBackends"], path: "Tests/Support/RegistryWorker"),
        .support("SimulatedDisk", ["KVDiskLog", "KVShardMap"]),
        .support("Simulation", ["KVBackup", "KVHistory", "KVNode", "KVRedisPort", "SimulatedDisk"]),

        // Tests
        .unitTests("TextTests"),
        .unitTests("KVHistoryTests", ["KVHistory"]),
        .unitTests("KVWireTests", ["ConformanceVectors", "KVServerProtocol"]),
        .unitTests("KVShardMapTests", ["ConformanceVectors", "KVPlanner"]),
        .unitTests("KVTLSTests", ["KVEventLoop"]),
        .unitTests("KVMetadataTests", ["PlannerModel"]),
        .unitTests("KVMembershipTests", ["KVMembership"]),
        .unitTests("KVRedisTests", ["KVRedisPort"]),
        .unitTests("KVStorageTests", ["KVStorage"]),
        .processTests("KVRegistryTests", ["KVRegistryBackends"]),
        .unitTests("KVDiskLogTests", ["KVHistory", "SimulatedDisk"]),
        .unitTests("KVReplicaTests", ["KVReplica", "SimulatedDisk"]),
        .unitTests("KVNodeTests", ["Fuzzing", "KVNode", "SimulatedDisk"]),
        .unitTests("SimulationTests", ["Simulation"]),
        .unitTests("KVRedisLuaTests", ["KVRedisLua"]),
        .unitTests("KVClientTests", ["KVClient"]),
        .unitTests("NetworkTests", ["KVConnections", "KVEventLoop"]),
        .unitTests("KVGRPCTests", ["KVGRPC", "KVShardMap"]),
        .unitTests("ShardKVCommandTests", ["ShardKVCommand"]),
        .unitTests("FakeClusterTests", ["FakeCluster"]),
        .processTests("SpecificationTests", ["ClusterFixtures"]),
        .processTests("IntegrationTests", ["ClusterFixtures", "KVMetadata", "ShardKVTesting"]),
        .unitTests("ShardKVTests", ["ShardKV", .metricsTestKit]),
        .unitTests("ShardKVTestingTests", ["ShardKVTesting"]),
    ]
)

if hasLongRunTools {
    package.targets += [
        .tool("Fuzz", ["Fuzzing", "KVRedisCommands", "KVRegistryBackends", "KVTLS", "TestCluster", .argumentParser]),
        .tool("Simulate", ["Simulation", .argumentParser]),
        .tool(
            "Chaos",
            [
                "KVMetadata", "KVHistory", "KVRedisCommands", "KVRegistryBackends", "ShardKV", "TestCluster",
                .argumentParser,
            ]
        ),
    ]
}

// SwiftPM rebuilds a target only when a direct dependency changes, so make all transitive dependencies direct.
let declaredDependencies = Dictionary(uniqueKeysWithValues: package.targets.map { ($0.name, $0.dependencies) })
for target in package.targets {
    var pending = target.dependencies
    var visited: Set<String> = []
    target.dependencies = []
    while let dependency = pending.popLast() {
        let isNew = visited.insert("\(dependency)").inserted
        guard isNew else { continue }
        target.dependencies.append(dependency)
        if case .byNameItem(let name, _) = dependency { pending += declaredDependencies[name] ?? [] }
    }
}

// SwiftPM builds all tests and tools as one unit. SHARDKV_TARGETS keeps only the named targets and what they need.
if let selected = Context.environment["SHARDKV_TARGETS"]?.split(separator: " ").map(String.init) {
    // The programs that tests start. They are not dependencies, because each new link would recompile those tests.
    let programs = [
        "FakeClusterTests": ["ShardKVCommand"],
        "IntegrationTests": ["Chaos", "ShardKVCommand", "example-idempotency", "example-rate-limiter"],
        "KVGRPCTests": ["ShardKVCommand"],
        "KVRegistryTests": ["RegistryWorker", "ShardKVCommand"],
        "KVTLSTests": ["ShardKVCommand"],
        "NetworkTests": ["ShardKVCommand"],
        "SpecificationTests": ["ShardKVCommand"],
    ]
    var kept: Set = ["EmbedRevision"]
    for name in selected + selected.flatMap({ programs[$0] ?? [] }) {
        guard let target = package.targets.first(where: { $0.name == name }) else {
            fatalError("SHARDKV_TARGETS names the unknown target \(name)")
        }
        kept.insert(name)
        for case .byNameItem(let dependency, _) in target.dependencies { kept.insert(dependency) }
    }
    package.targets.removeAll { !kept.contains($0.name) }
    let executables = package.products.compactMap { $0 as? Product.Executable }
    package.products = executables.filter { $0.targets.allSatisfy(kept.contains) }
}

// SHARDKV_ABLATIONS=1 enables ablations in a release build. Only the targets that use them are compiled again.
if Context.environment["SHARDKV_ABLATIONS"] == "1" {
    let names = ["KVClient", "KVDiskLog", "KVMembership", "ShardKVCommand", "Simulation", "Simulate", "Chaos"]
    for target in package.targets where names.contains(target.name) || target.isTest {
        target.swiftSettings?.append(.define("ABLATIONS", .when(configuration: .release)))
        // Optimizing the tests themselves would take longer than running them.
        if target.isTest { target.swiftSettings?.append(.unsafeFlags(["-Onone"])) }
    }
}

// SHARDKV_COVERAGE names the modules whose line coverage `scripts/test.sh simulate --coverage` measures. The counters
// are atomic, because histories run on several threads.
if let names = Context.environment["SHARDKV_COVERAGE"]?.split(separator: " ").map(String.init) {
    let flags = ["-profile-generate", "-profile-coverage-mapping", "-Xllvm", "-instrprof-atomic-counter-update-all"]
    for target in package.targets {
        if names.contains(target.name) { target.swiftSettings?.append(.unsafeFlags(flags)) }
        if target.name == "Simulate" { target.linkerSettings = [.unsafeFlags(["-profile-generate"])] }
    }
}

/// Shorthands that give each kind of target its folder and its compiler settings.
extension Target {
    static func system(_ name: String, pkgConfig: String? = nil, apt: [String]? = nil) -> Target {
        .systemLibrary(name: name, path: "Sources/C/\(name)", pkgConfig: pkgConfig, providers: apt.map { [.apt($0)] })
    }

    static func c(_ name: String, _ dependencies: [Dependency] = []) -> Target {
        .target(name: name, dependencies: dependencies, path: "Sources/C/\(name)")
    }

    static func module(_ path: String, _ dependencies: [Dependency] = [], resources: [Resource]? = nil) -> Target {
        let name = String(path.split(separator: "/")[1])
        let otherSettings = clientFolders.contains(where: path.hasPrefix) ? commonSettings : privateSettings
        return .target(
            name: name,
            dependencies: dependencies,
            path: "Sources/\(path)",
            resources: resources,
            swiftSettings: serverFolders.contains(where: path.hasPrefix) ? serverSettings : otherSettings
        )
    }

    static func program(_ name: String, _ dependencies: [Dependency], path: String) -> Target {
        .executableTarget(name: name, dependencies: dependencies, path: path, swiftSettings: privateSettings)
    }

    static func tool(_ name: String, _ dependencies: [Dependency]) -> Target {
        .program(name, dependencies, path: "Tests/Tools/\(name)")
    }

    /// SwiftPM compiles a test target only for tests, but lets no tool depend on one.
    static func support(_ name: String, _ dependencies: [Dependency] = []) -> Target {
        let path = "Tests/Support/\(name)"
        return hasLongRunTools
            ? .target(name: name, dependencies: dependencies, path: path, swiftSettings: privateSettings)
            : .testTarget(name: name, dependencies: dependencies, path: path, swiftSettings: privateSettings)
    }

    static func unitTests(_ name: String, _ dependencies: [Dependency] = []) -> Target {
        .testTarget(
            name: name,
            dependencies: dependencies + ["TestTiers"],
            path: "Tests/Unit/\(name)",
            swiftSettings: privateSettings
        )
    }

    static func processTests(_ name: String, _ dependencies: [Dependency]) -> Target {
        .testTarget(
            name: name,
            dependencies: dependencies + ["TestTiers"],
            path: "Tests/Process/\(name)",
            swiftSettings: privateSettings
        )
    }
}

extension Target.Dependency {
    static var argumentParser: Self { .product(name: "ArgumentParser", package: "swift-argument-parser") }
    static var metrics: Self { .product(name: "CoreMetrics", package: "swift-metrics") }
    static var histogram: Self { .product(name: "Histogram", package: "hdrhistogram-swift") }
    static var logging: Self { .product(name: "Logging", package: "swift-log") }
    static var metricsTestKit: Self { .product(name: "MetricsTestKit", package: "swift-metrics") }
    static var nioCore: Self { .product(name: "NIOCore", package: "swift-nio") }
    static var nioHTTP1: Self { .product(name: "NIOHTTP1", package: "swift-nio") }
    static var nioPosix: Self { .product(name: "NIOPosix", package: "swift-nio") }
}
