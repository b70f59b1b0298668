import TestCluster
package import Testing

/// Gives each nested suite one `Cluster.shared()`, which starts on first use and stops when the suite ends.
package struct SharedClusterTrait: SuiteTrait, TestTrait, TestScoping {
    package var isRecursive: Bool { true }

    package func scopeProvider(for test: Test, testCase: Test.Case?) -> Self? { test.isSuite ? self : nil }

    @concurrent
    package func provideScope(
        for test: Test,
        testCase: Test.Case?,
        performing function: @Sendable @concurrent () async throws -> Void
    ) async throws {
        try await SharedCluster.$current.withValue(SharedCluster()) { try await function() }
    }
}

extension Trait where Self == SharedClusterTrait {
    package static var sharedCluster: Self { Self() }
}

/// Owns a suite's cluster, whose servers are killed when this object is released.
actor SharedCluster {
    @TaskLocal static var current: SharedCluster?

    private var startup: Task<Cluster, any Error>?

    /// Calls `start` only the first time.
    func cluster(start: @escaping @Sendable () async throws -> Cluster) async throws -> Cluster {
        // A detached task does not inherit `current`, which would keep this object alive.
        let startup = startup ?? Task.detached { try await start() }
        self.startup = startup
        return try await startup.value
    }
}
