// KVPlanner decides which nodes should have each shard. It has no I/O.
//
// `ShardMapGenerator` makes a first map. `Planner` computes the next one as nodes come and go, in steps that a running
// cluster can take safely. `Placement` and `Rebalancer` move the replicas for both.
