# Tests the Redis port with redis-py, beside Valkey if it is on the PATH, and otherwise beside Debian's Redis.
#
#   scripts/test.sh redis [--short | --trial] [OPTION OF PYTEST…]
#
# --short leaves out the tests that need a cluster of their own, much time or much data. --trial runs only a few
# tests of pipelines, transactions and tokens, on so few shards that a debug build suffices.
# SHARDKV_TEST_SHARDS=N gives the shared cluster fewer shards.
# SHARDKV_TEST_KEYS=N with "-k test_moves -s" imports N keys, and prints the figures. With "-k figures -s" it backs up,
# restores and shards them. SHARDKV_OLDER_BINARY names the program of 0.3.0 for the tests that need it.
# With "-k test_cluster_move -s" it imports them from a Redis Cluster, through two failovers.

[ "${1:-}" = --trial ] || provide_redis_server
provide_etcd
provide_haproxy
provide_redis_py
provide_server
tests=Tests/Process/Redis
case ${1:-} in
--short) set -- -m "not long" "${@:2}" ;;
--trial)
    tests+=/test_connections.py
    export SHARDKV_TEST_SHARDS=4
    trial="keeps_its_order or test_hello or test_transactions or test_watch or test_anonymous"
    set -- -m "not long" -k "$trial" "${@:2}"
    ;;
esac
.build/python/bin/pytest "$tests" --quiet -rsfE "$@"
