// swift-tools-version: 6.3
import PackageDescription

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .enableUpcomingFeature("InferIsolatedConformances"),
    .enableUpcomingFeature("ImmutableWeakCaptures"),
    // Switches that leave out a rule, so that tests can show that the rule is needed.
    .define("ABLATIONS", .when(configuration: .debug)),
]

/// The modules by layer: a target depends on layers below its own, never on a neighbour.
let package = Package(
    name: "shardkv",
    products: [
        .library(name: "ShardKV", targets: ["ShardKV"]),
        .library(name: "ShardKVLifecycle", targets: ["ShardKVLifecycle"]),
        .library(name: "ShardKVTesting", targets: ["ShardKVTesting"]),
        .executable(name: "shardkv", targets: ["ShardKVCommand"]),
        .executable(name: "shardkv-fake-cluster", targets: ["FakeCluster"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    targets: [
        // Layer 1
        .systemLibrary(
            name: "CProtobufC",
            pkgConfig: "libprotobuf-c",
            providers: [.apt(["libprotobuf-c-dev"])]
        ),
        .target(name: "CKeyValueProto", dependencies: ["CProtobufC"]),
        .target(name: "CGRPCProto", dependencies: ["CProtobufC"]),
        .systemLibrary(name: "COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CNghttp2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(
            name: "CLuaJIT",
            pkgConfig: "luajit",
            providers: [.apt(["libluajit-5.1-dev", "lua-cjson-dev"])]
        ),
        .target(name: "CLinux"),
        .target(name: "CSandbox"),
        .systemLibrary(name: "CEdit", pkgConfig: "libedit", providers: [.apt(["libedit-dev"])]),
        .systemLibrary(name: "CSubreaper"),
        .systemLibrary(name: "CFloatText"),
        .module("KVCore"),

        // Layer 2
        .module("KVWire", ["KVCore", "CKeyValueProto"]),
        .module("KVSharding", ["KVCore"]),
        .module("KVSecurity", ["KVCore", "COpenSSL"]),
        .module("KVDiskLog", ["KVCore", "CLinux"]),
        .module("KVStorage", ["KVCore", "CLinux"]),
        .module("KVRegistry"),
        .module("KVRegistries", ["KVCore", "KVRegistry", "CLinux", .nioCore, .nioPosix, .nioHTTP1]),

        // Layer 3
        .module("KVRedis", ["CFloatText", "COpenSSL", "KVCore", "KVSharding", "KVWire"]),
        .module("KVMembership", ["KVCore", "KVWire", "KVSharding", "KVRegistry"]),
        .module("KVStatus", ["KVCore", "KVWire", "KVSharding", "KVMembership"]),
        .module(
            "KVNode",
            [
                "KVStatus", "KVCore", "KVWire", "KVSharding", "KVStorage", "KVSecurity", "KVRegistry", "KVDiskLog",
                "KVMembership",
                "KVRedis", "CKeyValueProto", "CLinux", "CProtobufC",
            ]
        ),
        .module("KVClient", ["KVCore", "KVWire", "KVSharding"]),
        .module("KVEventLoop", ["KVCore", "KVWire", "KVSecurity", "CLinux", .logging]),
        .module("KVConnections", ["KVCore", "KVWire", "KVSecurity", .nioCore, .nioPosix, .logging]),

        // Layer 4
        .module(
            "ShardKV",
            [
                "KVCore", "KVWire", "KVSecurity", "KVSharding", "KVClient", "KVConnections", .metrics, .nioCore,
                .nioPosix, .logging,
            ]
        ),
        // The gRPC port of a server.
        .module(
            "KVGRPC",
            ["CGRPCProto", "CNghttp2", "CProtobufC", "CZlib", "KVCore", "KVWire", "KVEventLoop"],
            resources: [.embedInCode("Resources/services.protoset")]
        ),
        // The Redis port of a server.
        .module(
            "KVRedisPort",
            ["CKeyValueProto", "CProtobufC", "KVCore", "KVWire", "KVSharding", "KVEventLoop", "KVRedis"]
        ),
        // Runs the Lua scripts of Redis clients in confined child processes.
        .module("KVScripting", ["CLuaJIT", "CSandbox", "KVCore", "KVRedis", "KVWire"]),
        .module("ShardKVTesting", ["ShardKV"]),
        // Apart from ShardKV, so that only the programs that use ServiceLifecycle build it and its dependencies.
        .module("ShardKVLifecycle", ["ShardKV", .serviceLifecycle]),
        // Assembles a server: membership, data directory, ports, drain.
        .module(
            "ShardKVServer",
            [
                "KVRegistries",
                "CLinux", "KVCore", "KVWire", "KVSharding", "KVStorage", "KVSecurity", "KVRegistry", "KVDiskLog",
                "KVMembership", "KVNode", "KVEventLoop", "KVConnections", "KVGRPC", "KVRedisPort", "KVScripting",
                "KVStatus",
                .logging, .nioCore,
                .nioHTTP1,
                .nioPosix,
            ],
            resources: [.embedInCode("Admin/page.html")]
        ),
        .program(
            "ShardKVCommand",
            [
                "KVRegistries", "KVStatus", "CEdit", "CLinux", "COpenSSL", "KVCore", "KVWire", "KVSharding",
                "KVStorage", "KVSecurity",
                "KVRegistry", "KVRedis",
                "KVDiskLog", "KVNode", "KVEventLoop", "KVClient", "KVConnections", "ShardKV", "ShardKVServer",
                "CSubreaper", "KVScripting", .argumentParser, .histogram, .logging, .nioCore, .nioPosix,
            ]
        ),
        // Plays faulty clusters to clients under development, and checks what they do.
        .tool("FakeCluster", ["KVCore", "KVWire", "KVSharding", .argumentParser, .nioCore, .nioPosix]),
        // The Swift client as a user's program calls it, for Benchmarks/measure.
        .program("client-benchmark", ["ShardKV"], path: "Benchmarks/Sources/client-benchmark"),
        // Programs to copy: examples/README.md.
        .program("example-rate-limiter", ["ShardKV"], path: "examples/swift/RateLimiter"),
        .program("example-idempotency", ["ShardKV"], path: "examples/swift/Idempotency"),
        // The planner with a large cluster that exists only as a model, for Benchmarks/measure.
        .program("planner-benchmark", ["KVSharding", "PlannerModel"], path: "Benchmarks/Sources/planner-benchmark"),

        // Tests
        .support("PlannerModel", ["KVSharding"]),
        .support("ConformanceVectors", ["TestCluster"]),
        // Starts the servers, etcd and network namespaces of all tests and tools.
        .support("TestCluster"),
        // What is done to a cluster and seen of it, and a checker of that: no product, for tests only.
        .support("KVHistory", ["KVCore", "KVWire", "KVSharding"]),
        // Requests as only faulty and hostile senders make them.
        .support("Fuzzing", ["CKeyValueProto", "CProtobufC", "KVCore", "KVHistory", "KVSharding", "KVWire"]),
        .tool(
            "Fuzz",
            [
                "KVRegistries",
                "COpenSSL", "Fuzzing", "KVRedis", "KVRegistry", "KVSecurity", "KVSharding", "KVWire",
                "TestCluster", .argumentParser,
            ]
        ),
        // What the repository says, not what it does.
        .unitTests("TextTests", ["TestCluster"]),
        .unitTests("KVHistoryTests", ["KVCore", "KVHistory", "KVSharding"]),
        .unitTests("KVWireTests", ["CKeyValueProto", "ConformanceVectors", "KVCore", "KVWire", "TestCluster"]),
        .unitTests("KVShardingTests", ["ConformanceVectors", "KVCore", "KVSharding", "PlannerModel", "TestCluster"]),
        .unitTests("KVSecurityTests", ["COpenSSL", "KVSecurity", "TestCluster"]),
        .unitTests("KVMembershipTests", ["KVCore", "KVMembership", "KVRegistry", "KVSharding", "KVWire"]),
        .unitTests("KVRedisTests", ["KVRedis", "KVSharding", "KVWire", "TestCluster"]),
        .unitTests("KVStorageTests", ["KVCore", "KVStorage"]),
        // A process that writes to a registry until it is killed.
        .program("RegistryWorker", ["KVRegistries", "KVRegistry"], path: "Tests/Support/RegistryWorker"),
        .processTests("KVRegistryTests", ["KVRegistries", "KVCore", "KVRegistry", "TestCluster", .nioCore]),
        // A disk in memory that loses, tears and refuses writes.
        .support("SimulatedDisk", ["KVDiskLog", "KVSharding"]),
        .unitTests(
            "KVDiskLogTests",
            ["CLinux", "KVCore", "KVHistory", "KVDiskLog", "KVSharding", "SimulatedDisk", "TestCluster"]
        ),
        .unitTests(
            "KVNodeTests",
            [
                "KVStatus", "Fuzzing", "KVCore", "KVHistory", "KVWire", "KVSecurity", "KVSharding", "KVStorage",
                "KVRegistry",
                "KVMembership", "KVNode", "KVDiskLog", "SimulatedDisk",
            ]
        ),
        // Whole clusters in one thread, on a simulated network.
        .support(
            "Simulation",
            [
                "KVStatus", "KVCore", "KVHistory", "KVRegistry", "KVSecurity", "KVWire", "KVSharding", "KVStorage",
                "KVDiskLog",
                "KVMembership", "KVNode", "KVClient", "SimulatedDisk",
            ]
        ),
        // Runs simulated histories from the command line: scripts/simulate.sh.
        .tool("Simulate", ["KVHistory", "KVNode", "Simulation", .argumentParser]),
        // Real processes under faults: scripts/chaos.sh.
        .tool(
            "Chaos",
            [
                "KVRegistries",
                "KVHistory", "KVRedis", "KVRegistry", "KVSharding", "KVWire", "ShardKV", "TestCluster",
                .argumentParser, .nioCore, .nioPosix,
            ]
        ),
        .unitTests(
            "SimulationTests",
            [
                "KVStatus", "KVClient", "KVCore", "KVHistory", "KVWire", "KVSharding", "KVMembership", "KVRegistry",
                "KVNode",
                "Simulation",
            ]
        ),
        .unitTests("KVScriptingTests", ["KVRedis", "KVScripting", "KVSharding", "KVWire"]),
        .unitTests("KVClientTests", ["KVCore", "KVWire", "KVSharding", "KVClient"]),
        .unitTests(
            "NetworkTests",
            [
                "KVCore", "KVWire", "KVSecurity", "KVEventLoop", "KVConnections", "TestCluster", .nioCore,
                .nioPosix, .logging,
            ]
        ),
        .unitTests(
            "KVGRPCTests",
            [
                "CNghttp2", "KVCore", "KVGRPC", "KVSecurity", "KVSharding", "KVEventLoop", "KVWire", "TestCluster",
                .logging,
            ]
        ),
        .unitTests(
            "ShardKVCommandTests",
            [
                "KVStatus", "KVCore", "KVDiskLog", "KVNode", "KVSharding", "KVWire", "ShardKV", "ShardKVCommand",
                "ShardKVServer",
                "TestCluster", .argumentParser,
            ]
        ),
        .unitTests("FakeClusterTests", ["KVCore", "KVWire", "FakeCluster", "ShardKVCommand", "TestCluster"]),
        .processTests(
            "IntegrationTests",
            [
                "KVCore", "KVSharding", "KVWire", "ShardKV", "ShardKVCommand", "ShardKVTesting",
                "TestCluster",
            ]
        ),
        .unitTests(
            "ShardKVTests",
            [
                "KVCore", "KVWire", "KVSharding", "KVClient", "ShardKV", "ShardKVLifecycle", .metrics, .metricsTestKit,
                .logging, .nioCore, .nioPosix, .serviceLifecycle,
            ]
        ),
        .unitTests("ShardKVTestingTests", ["ShardKV", "ShardKVTesting", .nioCore]),
    ]
)

// A release build has the switches only on request. Few targets ask for them, so few are built again.
if Context.environment["SHARDKV_ABLATIONS"] == "1" {
    let names = ["KVDiskLog", "KVNode", "ShardKVServer", "ShardKVCommand", "Simulate", "Chaos"]
    for target in package.targets where names.contains(target.name) || target.isTest {
        target.swiftSettings = settings + [.define("ABLATIONS", .when(configuration: .release))]
    }
}

/// Each kind of Swift target, with its folder. The second argument lists its dependencies.
extension Target {
    static func module(_ name: String, _ uses: [Dependency] = [], resources: [Resource]? = nil) -> Target {
        .target(name: name, dependencies: uses, resources: resources, swiftSettings: settings)
    }

    static func program(_ name: String, _ uses: [Dependency], path: String? = nil) -> Target {
        .executableTarget(name: name, dependencies: uses, path: path, swiftSettings: settings)
    }

    static func tool(_ name: String, _ uses: [Dependency]) -> Target {
        .program(name, uses, path: "Tools/\(name)")
    }

    static func support(_ name: String, _ uses: [Dependency] = []) -> Target {
        .target(name: name, dependencies: uses, path: "Tests/Support/\(name)", swiftSettings: settings)
    }

    static func unitTests(_ name: String, _ uses: [Dependency] = []) -> Target {
        .testTarget(name: name, dependencies: uses, path: "Tests/Unit/\(name)", swiftSettings: settings)
    }

    static func processTests(_ name: String, _ uses: [Dependency]) -> Target {
        .testTarget(name: name, dependencies: uses, path: "Tests/Process/\(name)", swiftSettings: settings)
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
    static var serviceLifecycle: Self { .product(name: "ServiceLifecycle", package: "swift-service-lifecycle") }
}
