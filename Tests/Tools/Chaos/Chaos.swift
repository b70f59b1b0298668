// Chaos injects faults into real servers, to test sockets, threads, files and etcd. docs/internals/testing.md says how
// to run it. With an odd seed the clients replicate their Sets. The servers have one event loop, or four in every third
// run. With `--varied` the seed also draws the cluster: two to five nodes, map files, no disks, no etcd, no TLS, or too
// little CPU.
//
// With root each node has a network namespace and a control group, and packets are dropped, so that TCP itself has to
// give up. Without root those faults are left out, and a notice names them. A preloaded library
// (`Tests/Tools/ChaosPreload/machine.c`) moves clocks, also for TLS, makes disks slow or faulty, and undoes unflushed
// writes in a power cut. Only one disk loses data in a run, and only one node's wall clock is wrong. In every run the
// monotonic clock of one node is 3% slow, and that of another 3% fast. The seed gives each other node one of these
// rates, or the right one.
//
// A run has three rounds under load, and their faults decide which promises apply:
// 1. In a siege one node or link stays faulty. Short stalls, costly requests, a hostile token or a faulty disk of that
//    node may come on top, and a third of the sieges begin with five seconds without etcd.
// 2. In a storm short faults of all nodes overlap freely, among them power cuts of all hosts.
// 3. At the end of a second siege a machine is permanently lost.
//
// MARK: Checks
//
// - History (always): Native and Redis calls are linearizable, and no read is skipped. One call in ten writes a new
//   key, so that later writes cannot hide a loss. Counters have exact sums. Probes read each of their writes at every
//   node, including a faulty one.
// - Observations (always): Balances add up. A lock has one owner, and its tokens grow. Scans have every lasting key. A
//   watcher sees only committed values, in order.
// - Views (always): No shard with disks reports a loss.
// - Retention (if days pass): A script that is in use by EVALSHA stays loaded, and a session that it renews does not
//   expire.
// - Intruder (with its fault): A second token can use neither the keys nor the call ids of the first.
// - Membership (sieges): Only the faulty node, or one end of a broken link, leaves a shard.
// - Progress (sieges): No call fails within 3 s: 5 s under two faults, and 10 s if etcd's leader is hit. After an
//   outage of etcd, calls count from 5 s later.
// - Diagnosis (sieges): `status` advises nothing against a healthy node, and its first line names a fault of the
//   network. An operator runs the commands that it advises.
// - Convergence (after the storm or an incident): The cluster becomes ready, without an operator unless the incident
//   needs one, and all replicas and the watcher's copy agree.
//
// MARK: Incidents
//
// An incident takes several steps and half a minute, and may replace either siege. Its round lasts until the cluster is
// ready again. Half of these rounds add short stalls, costly requests or a hostile token. Progress, membership and
// diagnosis are checked as in a siege, unless two or more nodes go down.
//
// - `days-pass`: The clocks of all nodes and of the history skip about 48 days, in steps. Clients stay connected, and
//   the first certificates expire after their renewal. Sessions expire on their day. No node leaves a shard. Only a
//   call that spans a skip may fail.
// - `clock-breaks-tls`: One wall clock is 400 days off, so its node finds no certificate valid. `status` says that new
//   connections fail.
// - `no-new-connections`: Only open connections work between one node and the others. `status` says so. No running node
//   leaves a shard.
// - `dead-connections`: A node's open connections lose all packets, but new ones work. The cluster becomes ready
//   meanwhile.
// - `return-after-turnover`: Nodes have 48 MiB, and one Redis database fills 70% of the records' share throughout the
//   run. A node is down while all its sessions are replaced, and an hour passes. No write is refused for lack of
//   memory. The node has the new sessions, and not the old ones.
// - `new-address`: A node returns at another IP address. Running clients find it.
// - `rolled-back-disk`: A node returns from a power cut with a snapshot of its disk. Nothing is lost.
// - `better-disk-returns-late`: One node is stopped, the power fails, a disk is rolled back, and the only better one
//   returns after the shards have resumed. `status` reports the loss. The commands that it advises bring every
//   acknowledged write back. The load pauses from before the power cut until then.
// - `lost-registry`, `restored-registry`, `registry-lost-twice`: etcd comes back empty, or from a snapshot, or both in
//   either order, with or without a rebuild in between. `status` advises `registry rebuild`, which then succeeds.
//   Nothing is lost.
//
// Storms draw the incidents too, except `clock-breaks-tls`, whose effect their other wrong clocks have, and the two
// with a late return. Two combinations are left out:
// - A storm that loses the registry harms no disk, and adds no node. An operator would have to decide to rebuild
//   without that node.
// - After a disk is rolled back, no more days pass in that storm. They would keep the better disks away for over 30 s.
