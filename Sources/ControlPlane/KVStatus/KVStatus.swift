// KVStatus turns the nodes' reports into one diagnosis of the cluster. A `Problem` says what is wrong and how to fix
// it, and `ClusterStatus` combines the observations of all nodes. The module is shared by the server and the commands,
// so the dashboard and `shardkv status` agree.
