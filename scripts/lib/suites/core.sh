# The tests to run often: lint, generated sources, one debug build without warnings, the unit tests, the specification
# on real processes, and a trial of each client and port. The suite `slow` has the rest, such as Tests/slow-tests.txt.
# It prints progress, failures and summaries; all output is in .build/test-logs. Only a failed build ends the run early.
#
#   scripts/test.sh [--quick]
#
# --quick is for use after each edit: lint, generated sources, the build, and the tests that start no processes.
# SHARDKV_FUZZ_ITERATIONS=N makes the fuzz tests longer.

case "$*" in
"" | --quick) quick=${1:-} ;;
*) refuse_arguments "$@" ;;
esac
# shellcheck source=scripts/lib/jobs.sh
source scripts/lib/jobs.sh
export SHARDKV_FUZZ_ITERATIONS=${SHARDKV_FUZZ_ITERATIONS:-2000} SHARDKV_SMALL_INPUTS=1
rm -rf "$logs"
mkdir -p "$logs"

# The jobs would each install their own, but only one can use apt at a time, and none can ask for sudo's password.
provide_tools() {
    install_missing protoc-c:protobuf-c-compiler protoc:protobuf-compiler shellcheck:shellcheck make:make cc:gcc
    [ -z "$quick" ] || return 0
    install_missing openssl:openssl curl:curl pgrep:procps h2load:nghttp2-client
    provide_etcd
    provide_redis_py
    provide_grpc_python
}
step "missing packages"
# Within a condition the shell would ignore the errors of the function's commands.
set +e
(set -e && provide_tools) >"$(log_of packages)" 2>&1
status=$?
set -e
[ $status -eq 0 ] || fail "cannot install the tests' tools: $(cat "$(log_of packages)")"

step "lint"
check swift format lint --strict --parallel -r --configuration .swift-format Package.swift Sources Tests \
    examples/swift clients/swift-server/{Package.swift,Sources,Tests}
check shellcheck -x scripts/*.sh scripts/lib/{,suites/}*.sh .ci/run packaging/shardkv-install Sources/Build/*/*.sh

step "generated sources"
check scripts/generate.sh --check
step ""

start_job build swift build --build-tests "${debug_options[@]}"
await_jobs
[[ " ${failed_steps[*]} " != *" build "* ]] || finish

export SHARDKV_BINARY=$PWD/.build/debug/shardkv SHARDKV_FAKE_CLUSTER=$PWD/.build/debug/shardkv-fake-cluster
# A debug server on a busy machine cannot carry the reference cluster's 256 shards, so the suite `slow` runs that test.
tests=("${swift_tests[@]}" --skip "ReferenceClusterTests|$(slow_only_test_patterns | paste -sd '|')")
with_processes='IntegrationTests|KVRegistryTests'
specification='ProcessTests/(CommandTests|MapChangeTests|FailureTests)'
computing='^(SimulationTests|KVStorageTests)\.'

# The tests with processes mostly wait, so the unit tests run in the time that they leave. Their priority is only a
# little lower: at nice 10 a busy machine would starve them.
began=$SECONDS
if [ -z "$quick" ]; then
    start_job specification "${tests[@]}" --filter "$specification"
    start_job "Python client" scripts/test.sh python --short
fi
start_job "unit tests" nice -n 3 "${tests[@]}" --skip "$with_processes|$computing"
start_job "simulation and storage" nice -n 3 "${tests[@]}" --filter "$computing"
if [ -z "$quick" ]; then
    start_job "other processes" "${tests[@]}" --filter "$with_processes" --skip "$specification"
    start_job "C client" make -C clients/c --silent check-short
    start_job "gRPC port" scripts/test.sh grpc --short
    start_job "Redis port" scripts/test.sh redis --trial
fi
await_jobs
echo "== all tests: $((SECONDS - began)) s"

status=0
finish || status=1
# The output ends with the summaries of the Swift tests.
if [ -z "$quick" ]; then
    summary_of specification
    summary_of "other processes"
fi
summary_of "simulation and storage"
summary_of "unit tests"
[ $status -eq 0 ]
