#!/usr/bin/env bash
# Tests the Redis port with redis-py, beside Valkey if it is on the PATH, and otherwise beside Debian's Redis.
#
#   scripts/test-redis.sh [--short] [OPTION OF PYTEST…]
#
# --short leaves out the tests that need a cluster of their own, much time or much data. SHARDKV_BINARY=PROGRAM is the
# server to test; without it a release build is made. SHARDKV_TEST_SHARDS=N gives the shared cluster fewer shards.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"
cd "$(dirname "$0")/.."
provide_redis_server
provide_etcd
provide_redis_py
provide_server
[ "${1:-}" != --short ] || set -- -m "not long" "${@:2}"
.build/python/bin/pytest Tests/Process/Redis --quiet -rsfE "$@"
