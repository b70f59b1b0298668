// swift-tools-version: 6.3
import PackageDescription

let client = Target.Dependency.product(name: "ShardKV", package: "shardkv")
let hummingbird = Target.Dependency.product(name: "Hummingbird", package: "hummingbird")

/// A package of its own, so that the main package neither fetches nor builds these dependencies.
let package = Package(
    name: "swift-server",
    products: [
        .library(name: "ShardKVTracing", targets: ["ShardKVTracing"]),
        .library(name: "ShardKVHummingbird", targets: ["ShardKVHummingbird"]),
    ],
    dependencies: [
        .package(name: "shardkv", path: "../.."),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
        .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: []),
    ],
    targets: [
        .target(
            name: "ShardKVTracing",
            dependencies: [client, .product(name: "Tracing", package: "swift-distributed-tracing")]
        ),
        .target(name: "ShardKVHummingbird", dependencies: [client, hummingbird]),
        .executableTarget(
            name: "example-notes",
            dependencies: [
                client, hummingbird, "ShardKVHummingbird", "ShardKVTracing",
                .product(name: "ShardKVLifecycle", package: "shardkv"),
            ]
        ),
        .testTarget(
            name: "SwiftServerTests",
            dependencies: [
                client, hummingbird, "ShardKVHummingbird", "ShardKVTracing",
                .product(name: "ShardKVTesting", package: "shardkv"),
                .product(name: "InMemoryTracing", package: "swift-distributed-tracing"),
            ]
        ),
    ]
)

for target in package.targets { target.swiftSettings = [.enableUpcomingFeature("NonisolatedNonsendingByDefault")] }
