// ShardKVServer assembles a server process. It connects a `Node` to the real world: the registry, the data directory,
// the clocks, the listening ports and the dashboard. It also drains the node before the process exits.
//
// Start with `NodeServer`.
