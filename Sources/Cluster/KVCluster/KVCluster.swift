// KVCluster has the values and formats that servers and operators share, and that clients do not compile.
//
// - Metadata/: what the registry holds, as JSON (`RegistryValue`). A `ShardView` says which nodes host a shard now.
//   Servers move each view towards the map, copying a shard before its old replica leaves.
// - Planning/: the `Planner` computes the next map as nodes come and go.
// - Access/: `AccessList` maps tokens and certificates to permissions and key prefixes, which KVNode enforces. Servers
//   authenticate each other with the `ClusterSecret`.
// - Serving/: the server's half of the protocol. `ServerConnection` turns input into batches for a `RequestHandler`.
// - Generated/: the messages of proto/admin.proto and proto/peer.proto.
