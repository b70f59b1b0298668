// TestTiers decides which Swift tests run, and how large their inputs are. docs/internals/testing.md describes the
// tiers.

import Foundation
import TestCluster
package import Testing

/// How thorough a test run is. Each tier includes the ones before it.
private enum TestTier: Comparable {
    case core, all, release

    static let current: Self =
        switch ProcessInfo.processInfo.environment["SHARDKV_TEST_TIER"] ?? "core" {
        case "core": .core
        case "all": .all
        case "release": .release
        case let name: fatalError("SHARDKV_TEST_TIER is '\(name)'; set it to core, all or release")
        }
}

/// Returns `small` by default, and `full` in CI and in the release tier.
package func inputSize<Size>(small: Size, full: Size) -> Size { TestTier.current >= .all ? full : small }

extension Trait where Self == ConditionTrait {
    /// Marks a test that takes several seconds. It runs in CI, but not by default.
    package static var slow: Self { .enabled(if: TestTier.current >= .all, "slow; set SHARDKV_TEST_TIER=all") }

    /// Marks a test that takes minutes. It runs only in the release tier.
    package static var long: Self { .enabled(if: TestTier.current == .release, "long; set SHARDKV_TEST_TIER=release") }

    /// Skips a test if etcd is missing. In CI the test runs anyway, and fails.
    package static var requiresEtcd: Self {
        let isStrict = ProcessInfo.processInfo.environment["SHARDKV_STRICT"] == "1"
        let isInstalled = (try? Binary.provided("etcd")) != nil
        return .enabled(if: isStrict || isInstalled, "etcd is missing; install it, or run scripts/test.sh")
    }
}
