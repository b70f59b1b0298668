# Lint, generated sources, one debug build without warnings, the unit tests, and the tests of real processes and
# clients. Each step says how long it took. The suite `slow` has the rest, such as Tests/slow-tests.txt.
# Only a failed build ends the run early.
#
#   scripts/test.sh [--quick]
#
# --quick is for use after each edit: lint, generated sources, the build, and the tests that start no processes.
# SHARDKV_FUZZ_ITERATIONS=N makes the fuzz tests longer.

case "$*" in
"" | --quick) quick=${1:-} ;;
*) refuse_arguments "$@" ;;
esac
install_missing protoc-c:protobuf-c-compiler protoc:protobuf-compiler shellcheck:shellcheck make:make cc:gcc
export SHARDKV_FUZZ_ITERATIONS=${SHARDKV_FUZZ_ITERATIONS:-2000}

step "lint"
check swift format lint --strict --parallel -r --configuration .swift-format Package.swift Sources Tests \
    examples/swift clients/swift-server/{Package.swift,Sources,Tests}
check shellcheck -x scripts/*.sh scripts/lib/{,suites/}*.sh .ci/run packaging/shardkv-install Sources/Build/*/*.sh

step "generated sources"
check scripts/generate.sh --check

step "build"
swift build --build-tests "${debug_options[@]}"
# A debug server on a busy machine cannot carry the reference cluster's 256 shards, so the suite `slow` runs that test.
tests=("${swift_tests[@]}" --skip "ReferenceClusterTests|$(slow_test_patterns | paste -sd '|')")
with_processes='IntegrationTests|KVRegistryTests'
if [ -n "$quick" ]; then
    step "tests without processes"
    check "${tests[@]}" --skip "$with_processes"
    finish
    exit
fi

step "programs that the tests start"
install_missing openssl:openssl curl:curl pgrep:procps h2load:nghttp2-client
provide_etcd
export SHARDKV_BINARY=$PWD/.build/debug/shardkv SHARDKV_FAKE_CLUSTER=$PWD/.build/debug/shardkv-fake-cluster

clients() {
    # shellcheck disable=SC2034
    step_name="" failed_steps=()
    step "Python client"
    check scripts/test.sh python --short
    step "gRPC port"
    check scripts/test.sh grpc --short
    step "C client"
    check make -C clients/c --silent check
    finish
}

# The tests with processes mostly wait, so the others run in the time that they leave. These compute for longer, so
# they need both cores. Their priority is only a little lower: at nice 10 a busy machine would starve them.
step "Swift tests with processes; beside them the other Swift tests, and those of the clients"
computing='^(SimulationTests|KVStorageTests)\.'
beside .build/computing-tests.log nice -n 3 "${tests[@]}" --filter "$computing"
computing_tests=$job
beside .build/unit-tests.log nice -n 3 "${tests[@]}" --skip "$with_processes|$computing"
unit_tests=$job
beside .build/clients.log clients
"${tests[@]}" --filter "$with_processes" 2>&1 | tee .build/process-tests.log ||
    failed_steps+=("the Swift tests with processes")
wait "$computing_tests" || failed_steps+=("the Swift tests of simulation and storage")
wait "$unit_tests" || failed_steps+=("the other Swift tests without processes")
wait "$job" || failed_steps+=("the clients' tests")
cat .build/{computing-tests,unit-tests,clients}.log
logs=(.build/{process,computing,unit}-tests.log)
status=0
finish || status=1
[ $status -eq 0 ] || grep -h '^✘' "${logs[@]}" | cut -c -2000 || true
for log in "${logs[@]}"; do grep 'Test run with' "$log" | tail -n 1; done
[ $status -eq 0 ]
