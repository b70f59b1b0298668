# The drill: loads the reference cluster, and puts it through crashes, power cuts, slow, damaged and lost disks, wrong
# clocks, a rolling restart, lost machines, a lost etcd, an exchange of all machines, restores and an export, while
# hundreds of clients work. It fails if an acknowledged write, or a value that was read, is missing.
#
#   scripts/test.sh drill [--small] [--size 2GiB] [--threads N] [--result PAGE]
#
#   --small              32 MiB, 100 clients, short pauses and fewer steps
#   --size SIZE          how much data is loaded first (2GiB). It needs 5 times that in memory, and 15 times on disk
#   --threads N          the event loops of each server (1)
#   --result PAGE        also write the report to this file
#   --without-disks      the records are in memory only, so it only exchanges the machines, and takes a backup
#   --turnover           instead of the faults, one Redis database fills nodes with --max-memory SIZE to 85 %, and a
#                        node returns after all its sessions have been replaced, and after they have grown
#   --followed           continuous backups run throughout, and are restored into a cluster with fewer shards
#   --clients N          (200)
#   --rate N             calls a second of all clients together, at most (1000)
#   --shards N           fewer than the default of `shardkv init` suit a debug build
#   --no-flush           simulated disks ignore the flushes of the log, so the drill must fail
#
# The exit code is 1 if the drill fails. A measurement that misses its target is marked in the report, and does not
# change the exit code. The servers' logs remain in .build/drill.

install_missing cc:gcc openssl:openssl
provide_etcd
provide_python
provide_redis_server
provide_server
cd "$caller"
export PYTHONPATH=$repository/Tests/Support
exec "${with_default_tls[@]}" "$repository/.build/python/bin/python" "$repository/Tests/Tools/Drill" "$@"
