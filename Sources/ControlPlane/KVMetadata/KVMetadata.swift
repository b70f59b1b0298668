// KVMetadata has the values and formats that servers and operators share, and that clients do not compile.
//
// - Metadata/: what the registry holds, as JSON (`RegistryValue`). A `ShardView` says which nodes host a shard now.
//   Servers move each view towards the map, copying a shard before its old replica leaves.
// - Access/: `AccessList` maps tokens and certificates to permissions and key prefixes, which KVNode enforces. Servers
//   authenticate each other with the `ClusterSecret`.
// - Generated/: the messages of proto/admin.proto and proto/peer.proto.
