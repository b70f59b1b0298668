// KVNode is a complete server without its sockets and clocks. It runs the replicas of KVReplica. Every port passes its
// requests through this module, which also checks all permissions.
//
// - Runtime/ has what all threads share: membership, the registry, copying, checkpoints and the status.
// - Requests/ has what belongs to each event loop, and `Node`, which assembles everything. Runtime/ names none of it.
//
// Start with `NodeHandler` for the path of a request, and `CommitGate` for how its reply leaves. Numbers such as S4 and
// R7 refer to the rules in docs/internals/replication.md.
