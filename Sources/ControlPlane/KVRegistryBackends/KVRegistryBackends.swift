// KVRegistryBackends implements the `Registry` protocol, the store for cluster metadata, in two ways: in etcd for
// production, and in a directory for servers on one host. It is separate from KVRegistry so that the node does not
// depend on SwiftNIO.
