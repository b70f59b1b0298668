// KVSetup prepares and installs a cluster with TLS, tokens and etcd.
//
// A `ClusterFolder` on the operator's machine holds the cluster's keys and its `Inventory` of hosts, and derives each
// host's files from them. Every change edits only that folder. A `Rollout` then makes the hosts match it.
