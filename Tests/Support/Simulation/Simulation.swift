// Simulation runs the real server and client code in one thread, and checks the guarantees of
// docs/concepts/consistency.md. docs/internals/testing.md says how to run and extend it, and Checkers/Promise.swift
// names the checkers of each guarantee. Two of three histories have the reference cluster, one in 100 with all 256
// shards. The others vary the nodes, the replicas and the disks, and most of them follow map files.
//
// MARK: Faults
//
// Faults combine freely (swarm testing). Each history draws its own subset and rates from one list: faults of
// processes, links, disks, clocks, the registry, operators and callers. Half of the faults strike just after a
// delivery, a flush, a change of view, an answer, a page of a copy or a report to a recovery. A history also draws how
// far they reach: one node at a time, all nodes but only one disk and one clock, or everything. Over half of the
// histories stay within the tolerated faults. Some pause for over two minutes, so that their faults outlast tombstones
// and deduplication tables.
//
// Five faults model a long-running cluster. A node returns after all sessions have been replaced. New connections
// between nodes fail while the open ones work, or the reverse. Days pass. A disk is replaced by its snapshot, sometimes
// during a power cut that follows one node's maintenance, and after which another node stays away. If every better disk
// is absent, the recovery cannot know of the newest writes; a disk that returns with them must save them.
//
// In histories with the feature `impatient`, clients send writes to each node that hangs, and close their connections
// after 1 to 2.5 s. If the node is still hung by then, none of those writes may be executed.
//
// In about one history of twelve a node hangs, is cut off or has its ports blocked for over 7 s (`absence`). Writes of
// each kind wait for it meanwhile, in its sockets or in the network: with and without an id, routed, forwarded, and
// through the Redis port.
//
// MARK: Callers
//
// The callers are the library's client, also replicating, and gRPC clients with and without request ids. A counter with
// limits, a lock with waiters, a watcher and Redis clients each run in over half of the histories. Some add transfers
// between accounts, sessions that are renewed, and scans.
//
// Every request enters a node as bytes, through the server's `ServerConnection`. Those of callers arrive in random
// pieces, and some wait for the next one, so that the two form a batch. `SimulatedLoop` stands in only for the sockets
// and the scheduler. In the healed cluster, `BurstChecker` writes up to 100 requests to one connection at once.
//
// Redis clients send RESP2 and RESP3 to the port's own session, at any node, in pipelines that are cut at random. They
// read, swap and transfer the same keys as the other callers. Every connection checks that replies have the types of
// its protocol, that the port never stays silent while it waits for nothing, and that no write overtakes a command that
// has met an outage; at the Cluster port that holds within each slot.
//
// Each kind of caller in Callers/Redis has a database of its own, which is sharded in three of ten histories. Lua's
// process is left to chaos. In its place, `SimulatedScriptRunner` executes a script's arguments as commands. A stored
// script must stay until SCRIPT FLUSH, also when days pass.
//
// MARK: Operators
//
// Operators run the real commands' code. `SimulatedTask` schedules asynchronous code in the simulation's thread and
// time. So KVAdmin bootstraps each planned cluster, and its procedures change maps, the policy and the settings, remove
// nodes, ask whether one may stop, recover shards, and rebuild the registry. Requests go to a node, or with
// `--registry` to the command's own service. The operator interrupts a command after 30 s. A node that a command has
// removed must be a member of no shard, none may stop if too few others run, and a preview must confirm nothing. In the
// healed cluster, `SimulatedReview` asks questions, and makes dry runs and mistakes, none of which may change the
// registry. Then several operators change the settings and the policy at once, and no change may be lost.
//
// KVBackup copies the cluster to a simulated disk under all faults, and restores some keys that were deleted or
// overwritten meanwhile. The backup must show each shard after one of its entries, with every write that was
// acknowledged before it began. The restored keys must have their values and times to live again, and greater versions.
// A dry run and the keys that were not selected must change nothing. Large Redis collections are restored too, also
// into another database, and from the unsharded layout into the sharded one or back. Some snapshots break off after
// their first page, and no backup may have a key twice. Some histories first shard that database with its keys. Others
// take continuous backups throughout, and lose some of their files; each state that those can restore is checked as a
// backup is.
//
// A quarter of the histories end with a `RepairHistory`.
//
// Each process starts by the server's `Enrollment`, and in a server's order. It reads its disk's copy of the registry,
// seeks admission, loads its records, opens its ports, and registers. Only a scripted story gets its node at once. A
// process stops by the server's `Handover`, and then ends all waits and Redis sessions as a server does. `Connections`
// stands in for the dialer's sockets; the server's `TrafficClass` decides which of them a request takes.
//
// A registry may be lost after a backup of it was restored, or again during its rebuild. Nodes of a planned cluster may
// return at other addresses, also while the registry is lost. Other nodes then reach them only at the new ones; clients
// find them by name.
//
// MARK: Sizes
//
// Each seed draws its sizes. Most histories have tiny hash segments, slabs and journals, so that segments split,
// compaction moves records and journals are trimmed; a run prints how often.
//
// About a fifth of the histories add 100 to 200 sessions, which are written once and then replaced by new keys. The
// sizes of their keys and values are drawn independently, from one byte to some kilobytes, and one shard may have them
// all. In about half of those histories, the nodes' memory is limited, and the sessions need 55 to 110% of it by
// `MemoryChecker`'s estimate, which is generous. Below 90% the limit stays until all replicas serve again, and the
// faults may end with a power cut while one disk is many deletes ahead. A run prints how much they have really filled.
//
// Seeds also draw the size of the log's files, on which checkpoints depend, of its frames, of a copy's pages, and of a
// connection's batches. Over half draw the nodes' `SliceSizes`, which bound their messages, their queues, and each step
// of their background work. Some leave the nodes 8 to 256 KiB of working memory until the faults end, so that they
// refuse requests and forget calls early.
//
// In about a third of the histories a tombstone lasts 15 to 17 s instead of a minute, and a watch waits a third of
// that. It cannot be shorter, because it must outlive a request, which may take 30 leases. The minute for which a shard
// remembers calls is promised to clients, and stays; histories reach its end when they pause, or when days pass.
//
// The callers' counters may begin near the ends of their range. View numbers, the registry's revisions (and so the
// incarnations) and the numbers of the gRPC clients' calls may begin near 2^32, or near their own ends. A view may use
// up its share of versions after 40 entries.
