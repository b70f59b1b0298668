# Crashes, power cuts and failed disks of real servers, each with a schedule that has once lost data or stopped a shard.
# Also `shardkv top`, the limits of tokens, and the deadlines and metrics of calls, which need such clusters too.
#
#   scripts/test.sh recovery [--short] [OPTION OF PYTEST…]
#
# --short leaves out the tests that take over a minute or much data. Those that cut the network are skipped without
# root.

export PATH=$PATH:/usr/sbin
install_missing cc:gcc openssl:openssl ip:iproute2 nft:nftables redis-cli:redis-tools
provide_etcd
provide_redis_py
provide_server
is_short=false
if [ "${1:-}" = --short ]; then
    is_short=true
    shift
fi
pytest=(.build/python/bin/pytest Tests/Process/Recovery --quiet -rsfE --dist loadgroup)
# The tests mostly wait, so they run side by side; loadgroup deals them out one at a time. The exit code 5 says that the
# options select none of them.
"${pytest[@]}" -m "not long" --numprocesses 10 "$@" || [ $? = 5 ]
$is_short || "${pytest[@]}" -m long --numprocesses 2 "$@" || [ $? = 5 ]
