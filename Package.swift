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
        .target(name: "CLinux"),
        .systemLibrary(name: "CEdit", pkgConfig: "libedit", providers: [.apt(["libedit-dev"])]),
        .target(name: "KVCore", swiftSettings: settings),

        // Layer 2
        .target(name: "KVWire", dependencies: ["KVCore", "CKeyValueProto"], swiftSettings: settings),
        .target(name: "KVSharding", dependencies: ["KVCore"], swiftSettings: settings),
        .target(name: "KVSecurity", dependencies: ["KVCore", "COpenSSL"], swiftSettings: settings),
        .target(name: "KVDiskLog", dependencies: ["KVCore", "CLinux"], swiftSettings: settings),
        .target(name: "KVStorage", dependencies: ["KVCore", "CLinux"], swiftSettings: settings),
        .target(
            name: "KVRegistry",
            dependencies: [
                "KVCore", "CLinux",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: settings
        ),

        // Layer 3
        .target(
            name: "KVNode",
            dependencies: [
                "KVCore", "KVWire", "KVSharding", "KVStorage", "KVSecurity", "KVRegistry", "KVDiskLog",
                "CKeyValueProto",
                "CProtobufC",
            ],
            swiftSettings: settings
        ),
        .target(name: "KVClient", dependencies: ["KVCore", "KVWire", "KVSharding"], swiftSettings: settings),
        .target(
            name: "KVEventLoop",
            dependencies: [
                "KVCore", "KVWire", "KVSecurity", "CLinux", .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: settings
        ),
        .target(
            name: "KVConnections",
            dependencies: [
                "KVCore", "KVWire", "KVSecurity",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: settings
        ),

        // Layer 4
        .target(
            name: "ShardKV",
            dependencies: [
                "KVCore", "KVWire", "KVSecurity", "KVSharding", "KVClient", "KVConnections",
                .product(name: "CoreMetrics", package: "swift-metrics"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: settings
        ),
        // The gRPC port of a server.
        .target(
            name: "KVGRPC",
            dependencies: [
                "CGRPCProto", "CNghttp2", "CProtobufC", "CZlib", "KVCore", "KVWire", "KVEventLoop",
            ],
            resources: [.embedInCode("Resources/services.protoset")],
            swiftSettings: settings
        ),
        .target(name: "ShardKVTesting", dependencies: ["ShardKV"], swiftSettings: settings),
        // Apart from ShardKV, so that only the programs that use ServiceLifecycle build it and its dependencies.
        .target(
            name: "ShardKVLifecycle",
            dependencies: ["ShardKV", .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")],
            swiftSettings: settings
        ),
        // Assembles a server: membership, data directory, ports, drain.
        .target(
            name: "ShardKVServer",
            dependencies: [
                "CLinux", "KVCore", "KVWire", "KVSharding", "KVStorage", "KVSecurity", "KVRegistry", "KVDiskLog",
                "KVNode", "KVEventLoop", "KVConnections", "KVGRPC",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            resources: [.embedInCode("Admin/page.html")],
            swiftSettings: settings
        ),
        .executableTarget(
            name: "ShardKVCommand",
            dependencies: [
                "CEdit", "CLinux", "KVCore", "KVWire", "KVSharding", "KVStorage", "KVSecurity", "KVRegistry",
                "KVDiskLog",
                "KVNode", "KVEventLoop", "KVClient", "KVConnections", "ShardKV", "ShardKVServer",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "Histogram", package: "hdrhistogram-swift"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            swiftSettings: settings
        ),
        // Plays faulty clusters to clients under development, and judges what they do.
        .executableTarget(
            name: "FakeCluster",
            dependencies: [
                "KVCore", "KVWire", "KVSharding",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            path: "Tools/FakeCluster",
            swiftSettings: settings
        ),
        // The Swift client as a user's program calls it, for Benchmarks/measure.
        .executableTarget(
            name: "client-benchmark",
            dependencies: ["ShardKV"],
            path: "Benchmarks/Sources/client-benchmark",
            swiftSettings: settings
        ),
        // Programs to copy: examples/README.md.
        .executableTarget(
            name: "example-rate-limiter",
            dependencies: ["ShardKV"],
            path: "examples/swift/RateLimiter",
            swiftSettings: settings
        ),
        .executableTarget(
            name: "example-idempotency",
            dependencies: ["ShardKV"],
            path: "examples/swift/Idempotency",
            swiftSettings: settings
        ),
        // The planner with a large cluster that exists only as a model, for Benchmarks/measure.
        .executableTarget(
            name: "planner-benchmark",
            dependencies: ["KVSharding", "PlannerModel"],
            path: "Benchmarks/Sources/planner-benchmark",
            swiftSettings: settings
        ),

        // Tests
        .target(
            name: "PlannerModel",
            dependencies: ["KVSharding"],
            path: "Tests/Support/PlannerModel",
            swiftSettings: settings
        ),
        .target(name: "ConformanceVectors", path: "Tests/Support/ConformanceVectors", swiftSettings: settings),
        .target(name: "ChildProcess", path: "Tests/Support/ChildProcess", swiftSettings: settings),
        // What is done to a cluster and seen of it, and a checker of that: no product, for tests only.
        .target(
            name: "KVHistory",
            dependencies: ["KVCore", "KVWire", "KVSharding"],
            path: "Tests/Support/KVHistory",
            swiftSettings: settings
        ),
        // Requests as only faulty and hostile senders make them.
        .target(
            name: "Fuzzing",
            dependencies: ["CKeyValueProto", "CProtobufC", "KVCore", "KVHistory", "KVSharding", "KVWire"],
            path: "Tests/Support/Fuzzing",
            swiftSettings: settings
        ),
        .executableTarget(
            name: "Fuzz",
            dependencies: [
                "ChildProcess", "COpenSSL", "Fuzzing", "KVRegistry", "KVSecurity", "KVSharding", "KVWire",
                "TestCertificates",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "Tools/Fuzz",
            swiftSettings: settings
        ),
        // What the repository says, not what it does.
        .testTarget(name: "TextTests", path: "Tests/Unit/TextTests", swiftSettings: settings),
        .testTarget(
            name: "KVHistoryTests",
            dependencies: ["KVCore", "KVHistory", "KVSharding"],
            path: "Tests/Unit/KVHistoryTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVWireTests",
            dependencies: [
                "CKeyValueProto", "ConformanceVectors", "KVCore", "KVWire",
            ],
            path: "Tests/Unit/KVWireTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVShardingTests",
            dependencies: [
                "ConformanceVectors", "KVCore", "KVSharding", "PlannerModel",
            ],
            path: "Tests/Unit/KVShardingTests",
            swiftSettings: settings
        ),
        // Certificates for tests, by the script that users have.
        .target(
            name: "TestCertificates",
            dependencies: ["ChildProcess"],
            path: "Tests/Support/TestCertificates",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVSecurityTests",
            dependencies: ["COpenSSL", "KVSecurity", "TestCertificates"],
            path: "Tests/Unit/KVSecurityTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVStorageTests",
            dependencies: [
                "KVCore", "KVStorage",
            ],
            path: "Tests/Unit/KVStorageTests",
            swiftSettings: settings
        ),
        // A process that writes to a registry until it is killed.
        .executableTarget(
            name: "RegistryWorker",
            dependencies: ["KVRegistry"],
            path: "Tests/Support/RegistryWorker",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVRegistryTests",
            dependencies: ["ChildProcess", "KVCore", "KVRegistry", .product(name: "NIOCore", package: "swift-nio")],
            path: "Tests/Process/KVRegistryTests",
            swiftSettings: settings
        ),
        // A disk in memory that loses, tears and refuses writes.
        .target(
            name: "SimulatedDisk",
            dependencies: ["KVDiskLog", "KVSharding"],
            path: "Tests/Support/SimulatedDisk",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVDiskLogTests",
            dependencies: [
                "CLinux", "KVCore", "KVHistory", "KVDiskLog", "KVSharding", "SimulatedDisk",
            ],
            path: "Tests/Unit/KVDiskLogTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVNodeTests",
            dependencies: [
                "Fuzzing", "KVCore", "KVHistory", "KVWire", "KVSecurity", "KVSharding", "KVStorage", "KVRegistry",
                "KVNode",
                "KVDiskLog", "SimulatedDisk",
            ],
            path: "Tests/Unit/KVNodeTests",
            swiftSettings: settings
        ),
        // Whole clusters in one thread, on a simulated network.
        .target(
            name: "Simulation",
            dependencies: [
                "KVCore", "KVHistory", "KVRegistry", "KVSecurity", "KVWire", "KVSharding", "KVStorage", "KVDiskLog",
                "KVNode", "KVClient", "SimulatedDisk",
            ],
            path: "Tests/Support/Simulation",
            swiftSettings: settings
        ),
        // Runs simulated histories from the command line: scripts/simulate.sh.
        .executableTarget(
            name: "Simulate",
            dependencies: [
                "KVHistory", "KVNode", "Simulation",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "Tools/Simulate",
            swiftSettings: settings
        ),
        // Real processes under faults: scripts/chaos.sh.
        .executableTarget(
            name: "Chaos",
            dependencies: [
                "ChildProcess", "KVHistory", "KVRegistry", "KVSharding", "KVWire", "ShardKV", "TestCertificates",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ],
            path: "Tools/Chaos",
            swiftSettings: settings
        ),
        .testTarget(
            name: "SimulationTests",
            dependencies: [
                "KVClient", "KVCore", "KVHistory", "KVWire", "KVSharding", "KVNode", "Simulation",
            ],
            path: "Tests/Unit/SimulationTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVClientTests",
            dependencies: [
                "KVCore", "KVWire", "KVSharding", "KVClient",
            ],
            path: "Tests/Unit/KVClientTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "NetworkTests",
            dependencies: [
                "KVCore", "KVWire", "KVSecurity", "KVEventLoop", "KVConnections", "TestCertificates",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
            ],
            path: "Tests/Unit/NetworkTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "KVGRPCTests",
            dependencies: [
                "CNghttp2", "KVCore", "KVGRPC", "KVSecurity", "KVSharding", "KVEventLoop", "KVWire", "TestCertificates",
                .product(name: "Logging", package: "swift-log"),
            ],
            path: "Tests/Unit/KVGRPCTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "ShardKVCommandTests",
            dependencies: [
                "KVCore", "KVDiskLog", "KVNode", "KVSharding", "KVWire", "ShardKV", "ShardKVCommand", "ShardKVServer",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "Tests/Unit/ShardKVCommandTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "FakeClusterTests",
            dependencies: ["KVCore", "KVWire", "FakeCluster", "ShardKVCommand"],
            path: "Tests/Unit/FakeClusterTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "IntegrationTests",
            dependencies: [
                "ChildProcess", "KVCore", "KVSharding", "KVWire", "ShardKV", "ShardKVCommand", "ShardKVTesting",
                "TestCertificates",
            ],
            path: "Tests/Process/IntegrationTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "ShardKVTests",
            dependencies: [
                "KVCore", "KVWire", "KVSharding", "KVClient", "ShardKV", "ShardKVLifecycle",
                .product(name: "CoreMetrics", package: "swift-metrics"),
                .product(name: "MetricsTestKit", package: "swift-metrics"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ],
            path: "Tests/Unit/ShardKVTests",
            swiftSettings: settings
        ),
        .testTarget(
            name: "ShardKVTestingTests",
            dependencies: ["ShardKV", "ShardKVTesting"],
            path: "Tests/Unit/ShardKVTestingTests",
            swiftSettings: settings
        ),
    ]
)

// A release build has the switches only on request. Few targets ask for them, so few are built again.
if Context.environment["SHARDKV_ABLATIONS"] == "1" {
    let names = ["KVDiskLog", "KVNode", "ShardKVServer", "ShardKVCommand", "Simulate", "Chaos"]
    for target in package.targets where names.contains(target.name) || target.isTest {
        target.swiftSettings = settings + [.define("ABLATIONS", .when(configuration: .release))]
    }
}
