// KVMembership decides which nodes hold each shard, which replica is the primary, and which may serve reads. A shard's
// replica list is its view, and changes only by compare-and-set in the registry. The module implements the R rules of
// docs/internals/replication.md without I/O or clocks, so tests and the simulation can drive it.
//
// Start with `ReplicationCoordinator`, which turns inputs into actions. In a failover, `LinkMonitor` detects the silent
// node, `LeaseGrants` lets its read lease expire, and `ViewRules` proposes a view without it. The first remaining
// member then collects the others' unreplicated writes, and becomes the primary; KVNode's `ShardReplica` then commits
// those writes. If no member is left, `ShardRecovery` asks the nodes for their copies, and `RecoveryPlan` picks the
// best.
