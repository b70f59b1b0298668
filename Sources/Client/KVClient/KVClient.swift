// KVClient holds the client's decisions: which replica gets a request, when to retry or hedge it, and how to follow a
// failover. Every retry of a write carries the same id, so the write takes effect once. The module has no sockets and
// no system clock, so the simulation runs it unchanged.
//
// Start with `ClusterClient`.
