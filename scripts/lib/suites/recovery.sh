# Crashes, power cuts and failed disks of real servers, each with a schedule that has once lost data or stopped a shard.
# Also `shardkv top`, the limits of tokens, the deadlines and metrics of calls, typed input, and unusual hosts.
#
#   scripts/test.sh recovery [OPTION OF PYTEST…]
#
# CI runs it with `-m "not long" --numprocesses 6`. Tests that cut the network or mount XFS need root.

export PATH=$PATH:/usr/sbin
install_missing cc:gcc openssl:openssl ip:iproute2 nft:nftables redis-cli:redis-tools mkfs.xfs:xfsprogs
provide_etcd
provide_python
provide_server
# The tests mostly wait, so they run side by side; loadgroup deals them out one at a time.
"${pytest[@]}" Tests/Process/Recovery --dist loadgroup --numprocesses 2 "$@"
