// KVOperations has what the operator's libraries (KVBackup, KVSetup and KVStress) and the commands share. None of these
// libraries parses arguments or prints: they take values, return results, and report progress through closures.
//
// A `ClusterConnector` says how to reach a cluster, and opens a `ClusterSession`. Through a session, `KeyValueAccess`
// reads and writes keys, and `StatusReader` polls the nodes. A `CommandFailure` tells the operator what to do next.
