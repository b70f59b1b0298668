import ClusterFixtures
import TestTiers
import Testing

/// Tests the specification on real processes: Get, Set with a TTL, Delete, GetShardContents, map changes and failover.
@Suite(.serialized, .sharedCluster, .requiresEtcd)
enum Specification {}
