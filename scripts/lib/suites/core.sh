# The core tier: the core's unit tests, the specification on real processes, and an end-to-end test of each main
# feature. It uses the same debug build as scripts/run-cluster.sh.
#
#   scripts/test.sh
#
# It prints progress, failures, skips and summaries. The full output is in .build/test-logs. A failure of the build
# or of a unit test ends the run early.

[ $# -eq 0 ] || refuse_arguments "$@"
unit_targets=(KVWireTests KVShardMapTests KVClientTests KVReplicaTests KVNodeTests)
export SHARDKV_TEST_TIER=core SHARDKV_TEST_SHARDS=4 SHARDKV_BINARY=$PWD/.build/debug/shardkv

# core_tests FOLDER runs the Python tests that have the marker `core`.
core_tests() {
    local files options=()
    mapfile -t files < <(grep -l pytest.mark.core "$1"/test_*.py)
    # A newer Python may deprecate something that the pinned packages use.
    is_strict || options=(-W default)
    "${pytest[@]}" -m core "${options[@]}" "${files[@]}"
}

step "system packages"
install_missing cc:gcc
install_python
install_optional make:make git:git curl:curl pgrep:procps redis-check-rdb:redis-tools || true
if command -v redis-check-rdb >/dev/null; then provide_redis_server; fi
provide_etcd
step ""

start_job build build_tests core SpecificationTests "${unit_targets[@]}"
start_job "Python packages" provide_python core
require_jobs build "Python packages"
provide_grpc_stubs

# The unit tests only compute, so they come first, and take no CPU time from the clusters.
start_job "unit tests of the node" swift_tests core --filter '^KVNodeTests\.'
start_job "unit tests of the other core modules" swift_tests core --skip '^(KVNode|Specification)Tests\.'
await_jobs
# With a broken core, the tests with processes would only run into their time limits.
finish

start_job specification swift_tests core --filter '^SpecificationTests\.'
start_job "Redis port, backups and migration" core_tests Tests/Process/Redis
start_job "README session and clients" core_tests clients/python/tests
start_job "power cut and rolling restart" core_tests Tests/Process/Recovery
PYTHONPATH=$grpc_python_path start_job "gRPC stubs" core_tests Tests/Process/GRPC
await_jobs

echo "
Left to \`scripts/test.sh all\`: lint, the slow tests, the other modules' unit tests, the simulation, fuzzing, the Go
client, and the remaining tests of the clients, ports and recovery.
Left to \`scripts/test.sh release\`: the dashboard, installation, upgrades, sanitizers and the long runs."
summarize_jobs
