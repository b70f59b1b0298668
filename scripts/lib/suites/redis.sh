# Tests the Redis port with redis-py, beside Valkey if it is on the PATH, and otherwise beside Debian's Redis.
#
#   scripts/test.sh redis [OPTION OF PYTEST…]
#
# CI runs it with `-m "not long" --numprocesses 2 --dist loadfile`.
# SHARDKV_TEST_SHARDS=N gives the shared cluster fewer shards.
# SHARDKV_TEST_KEYS=N with "-k test_moves -s" imports N keys, and prints the figures. With "-k figures -s" it backs up,
# restores and shards them. SHARDKV_OLDER_BINARY names the last release's program for the tests that need it.
# With "-k test_cluster_move -s" it imports them from a Redis Cluster, through two failovers.

install_missing ip:iproute2 /usr/sbin/nft:nftables
provide_redis_server
provide_etcd
provide_haproxy
provide_phpredis
provide_python
provide_server
"${pytest[@]}" Tests/Process/Redis "$@"
