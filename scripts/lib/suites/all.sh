# The tests that need a release build or much time: instructions per request, the measuring tool, recovery, the Redis
# port, the releases' formats, the small drill, the C client under sanitizers, simulation, mutation tests, the C++
# stubs, fuzzing, chaos, the Python client's long tests, and the Swift tests of Tests/slow-tests.txt. Each step prints
# its duration.
#
#   scripts/test.sh slow [--short]
#
# --short is the form for .ci/run. It makes one release build instead of two, so it runs only 300 random histories,
# and leaves the rules' mutations to the scripted Swift tests. It also leaves out the long tests of recovery, valgrind
# and most of the chaos.
# docs/testing.md has the commands for still longer runs.

case "$*" in
"") is_short=false fuzz_seconds=300 chaos_tests=ChaosTests ;;
--short) is_short=true fuzz_seconds=30 chaos_tests=theReferenceClusterKeepsItsPromises ;;
*) refuse_arguments "$@" ;;
esac
install_missing make:make cc:gcc valgrind:valgrind

# The suites would each install their own. That mostly waits, and the release build often leaves a core idle.
provide_tools() {
    install_missing openssl:openssl curl:curl pgrep:procps ip:iproute2 /usr/sbin/nft:nftables h2load:nghttp2-client \
        protoc:protobuf-compiler protoc-c:protobuf-c-compiler shellcheck:shellcheck
    provide_etcd
    provide_prometheus
    provide_redis_server
    provide_redis_py
    provide_grpc_python
    provide_grpc_example
}
# In the background, sudo could not ask for a password.
[ "$(id -u)" -eq 0 ] || provide_tools
beside .build/tools.log provide_tools
tools=$job

# The fuzzer and chaos come from the debug build. It takes the CPU that the next steps leave, so the release build needs
# a folder of its own: SwiftPM locks one for each build.
swift package resolve
beside .build/debug-build.log nice -n 19 swift build --build-tests "${debug_options[@]}"
debug_build=$job
# Debug information takes long to compile, and with it a crashed server needs minutes for its backtrace.
build_release=(swift build -c release --scratch-path .build/slow -debug-info-format none)
release=$("${build_release[@]}" --show-bin-path)
export SHARDKV_BINARY=$release/shardkv
chaos_server=$SHARDKV_BINARY

if ! $is_short; then
    step "release build with the rules' switches"
    switches=$PWD/.build/with-switches
    SHARDKV_ABLATIONS=1 "${build_release[@]}"
    mkdir -p "$switches"
    cp "$release/shardkv" "$release/Simulate" "$switches"
    chaos_server=$switches/shardkv

    step "simulation"
    check "$switches/Simulate" --histories 3000 --seed 1

    step "mutation tests of the rules"
    # Each rule needs only the histories up to its first violation.
    check "$switches/Simulate" --each-rule --histories 5000 --seed 1
fi

# It comes last, so that the program in the build folder is the one for users.
step "release build"
SHARDKV_ABLATIONS=0 "${build_release[@]}" --product shardkv

seed=$(seed_of_sources)

# The seed alone decides a history, and nothing that differs between processes, as the order of dictionaries does.
replay() {
    local log
    for log in .build/replay-{1,2}.log; do
        when_idle "$release/Simulate" --seed 1 --histories 12 --jobs 1 --verbose >"$log" || return
    done
    grep -q ': shard 1: view ' "$log" && cmp .build/replay-{1,2}.log
}

random_histories() {
    SHARDKV_ABLATIONS=0 when_idle "${build_release[@]}" --product Simulate &&
        when_idle "$release/Simulate" --histories 300 --skip-costly --seed "$seed" && replay
}
beside .build/histories.log random_histories
histories=$job

step "rest of the installations"
wait "$tools" || fail "cannot install the tests' tools: $(cat .build/tools.log)"

step "instructions per request"
# To accept a higher count, run: python3 Benchmarks/measure instructions --save
check python3 Benchmarks/measure instructions

step "measuring tool"
check python3 Benchmarks/measure test

step "recovery"
check scripts/test.sh recovery "$@"

step "rest of the debug build"
wait "$debug_build" || fail "the debug build failed: $(cat .build/debug-build.log)"
debug=$PWD/.build/debug

# slow_swift_tests JOBS [WRAPPER] runs the patterns of its input, so many at a time. Each prints its output whole.
# Their servers are the release build, which needs a fraction of the CPU time.
slow_swift_tests() {
    # shellcheck disable=SC2016
    SHARDKV_FUZZ_ITERATIONS=${SHARDKV_FUZZ_ITERATIONS:-2000} "${@:2}" xargs -d '\n' -n 1 -P "$1" bash -c '
        output=$("$@" 2>&1) || { printf "%s\n" "$output" "== failed: ${*: -1}"; exit 1; }
        echo "$output"' bash "${swift_tests[@]}" --filter
}
waiting='ProcessTests|IntegrationTests|KVRegistryTests|NetworkTests|FakeClusterTests'
waiting_tests() { slow_test_patterns | grep -E "$waiting" | slow_swift_tests 3; }
computing_tests() { slow_test_patterns | grep -vE "$waiting" | slow_swift_tests 2 when_idle; }

# Like the histories, these only compute, and have no deadlines.
beside .build/computing-tests.log computing_tests
computing=$job

# Each of the next steps leaves a core idle.
beside .build/drill.log scripts/test.sh drill --small
drill=$job

step "C client under sanitizers"
SHARDKV_FUZZ_ITERATIONS=2000 check make -C clients/c --silent check-sanitizers
# valgrind takes some thirty times as long for the same.
$is_short || SHARDKV_FUZZ_ITERATIONS=300 check make -C clients/c --silent check-valgrind

step "formats of the releases"
check scripts/test.sh releases

step "Redis port"
check scripts/test.sh redis "$@"

step "rest of the small drill"
check wait "$drill"
cat .build/drill.log

beside .build/waiting-tests.log waiting_tests
waiting_job=$job

step "rest of the gRPC tests"
check scripts/test.sh grpc --rest

step "reference cluster"
check "${swift_tests[@]}" --filter 'ReferenceClusterTests|aClusterAndTheStoreForTestsAgree'

step "rest of the slow Swift tests that wait"
check wait "$waiting_job"
cat .build/waiting-tests.log

step "rest of the Python client's tests"
SHARDKV_FAKE_CLUSTER=$debug/shardkv-fake-cluster check scripts/test.sh python --rest

step "fuzzing with the seed $seed"
check .build/debug/Fuzz --binary "$SHARDKV_BINARY" --seconds "$fuzz_seconds" --seed "$seed"

step "chaos"
SHARDKV_CHAOS=1 SHARDKV_BINARY=$chaos_server check "${swift_tests[@]}" --filter "$chaos_tests"

step "rest of the slow Swift tests that compute"
check wait "$computing"
cat .build/computing-tests.log

step "rest of the random histories"
check wait "$histories"
cat .build/histories.log
finish
