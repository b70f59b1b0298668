# Tests the Redis port with redis-py, beside Valkey if it is on the PATH, and otherwise beside Debian's Redis.
#
#   scripts/test.sh redis [--short] [OPTION OF PYTEST…]
#
# --short leaves out the tests that need a cluster of their own, much time or much data.
# SHARDKV_TEST_SHARDS=N gives the shared cluster fewer shards.

provide_redis_server
provide_etcd
provide_redis_py
provide_server
[ "${1:-}" != --short ] || set -- -m "not long" "${@:2}"
.build/python/bin/pytest Tests/Process/Redis --quiet -rsfE "$@"
