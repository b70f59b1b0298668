# The CI tier: lint, the core tier, a plain `swift build`, and then every test that is not marked as long. It also runs
# 300 simulated histories, the instruction gate, and a short run of the fuzzer.
#
#   scripts/test.sh all
#
# After the core tier, tests use a release build of the server. Only a failure of lint or of a build ends the run early.
# The full output is in .build/test-logs. .ci/run calls this with SHARDKV_STRICT=1.

[ $# -eq 0 ] || refuse_arguments "$@"
run_job lint scripts/test.sh lint
require_jobs lint

# SwiftPM locks a build folder, so the release build has its own. Debug information takes long to compile, and with it
# a crashed server needs minutes for its backtrace.
build_release=(swift build -c release --scratch-path .build/ci -debug-info-format none)
release=$PWD/.build/ci/release
# shellcheck disable=SC2119
install_missing
swift package resolve --quiet
start_background_job "release build" when_idle env SHARDKV_ABLATIONS=0 "${build_release[@]}" --product shardkv

run_job "core tier" scripts/test.sh

# It has no compiler options, as a developer types it. Only its folder differs, because other jobs use .build.
start_background_job "plain swift build" when_idle swift build --scratch-path .build/plain

export SHARDKV_TEST_TIER=all SHARDKV_FUZZ_ITERATIONS=${SHARDKV_FUZZ_ITERATIONS:-2000}
export SHARDKV_BINARY=$release/shardkv SHARDKV_FAKE_CLUSTER=$PWD/.build/debug/shardkv-fake-cluster
seed=$(seed_of_sources)
# shellcheck disable=SC2034
poll_seconds=1

# The suites would install their own tools, but only one process can use apt at a time.
provide_tools() {
    install_missing make:make valgrind:valgrind openssl:openssl curl:curl pgrep:procps ip:iproute2 \
        /usr/sbin/nft:nftables h2load:nghttp2-client protoc-gen-go:protoc-gen-go protoc-gen-go-grpc:protoc-gen-go-grpc
    provide_prometheus
    provide_redis_server
    provide_haproxy
    provide_phpredis
    provide_go
    provide_grpc_ruby
    provide_grpc_example
}

# The simulation runs many times faster when it is optimized. Its tests disable rules, so the modules with ablations
# are compiled again. That leaves the server's executable as it is.
build_simulation() {
    when_idle env SHARDKV_ABLATIONS=1 SHARDKV_TARGETS="Simulate SimulationTests" "${build_release[@]}" --build-tests
}

simulation_tests() {
    when_idle env NO_COLOR=1 "$release/shardkvPackageTests.xctest" --testing-library swift-testing --no-parallel
}

# The seed alone decides a history, and nothing that differs between processes, as the order of dictionaries does.
random_histories() {
    local log
    for log in .build/replay-{1,2}.log; do
        when_idle "$release/Simulate" --seed 1 --histories 12 --jobs 1 --verbose >"$log"
    done
    grep -q ': shard 1: view ' "$log"
    cmp .build/replay-{1,2}.log
    when_idle "$release/Simulate" --histories 300 --skip-costly --seed "$seed"
}

# The first two groups of Swift tests have no deadlines, so they can run at the lowest priority.
computing='^KV(Client|DiskLog|History|Membership|Metadata|Node|Redis|Replica|ShardMap|Storage|Wire)Tests\.'
with_processes='^(Specification|Integration|KVRegistry|FakeCluster)Tests\.'

# swift_suites COUNT PATTERN runs the matching suites, so many at a time. Each prints its output in one piece.
# sed turns the ID of a test into a pattern for the tests directly in its suite.
swift_suites() {
    # shellcheck disable=SC2016
    swift_tests all --list-tests | grep -E "$2" |
        sed -E 's#[^./]*$#[^/]*\\(#' | sort -u | xargs -d '\n' -n 1 -P "$1" bash -c '
            output=$(swift_tests all --filter "^$0" 2>&1) || { printf "%s\n" "$output" "== failed: $0"; exit 1; }
            echo "$output"'
}
export -f swift_suites

# In a job, sudo could not ask for a password.
[ "$(id -u)" -eq 0 ] || provide_tools
start_job "test tools" provide_tools
mapfile -t debug_targets < <(test_targets | grep -vx SimulationTests)
start_background_job "debug build" when_idle build_tests all "${debug_targets[@]}" Fuzz
require_jobs "test tools" "debug build"

# These use the core that the last modules of the release build leave idle.
start_background_job "Swift tests that compute" when_idle swift_tests all --filter "$computing"
require_jobs "release build"

start_background_job "simulation build" build_simulation
run_job "instructions per request" python3 Benchmarks/measure instructions
run_job recovery scripts/test.sh recovery -m "not long" --numprocesses 6
run_job "Redis port" scripts/test.sh redis -m "not long" --numprocesses 2 --dist loadfile
require_jobs "simulation build"

start_background_job "random histories" random_histories
start_background_job "simulation tests" simulation_tests
start_job "command reference" scripts/generate.sh commands "$SHARDKV_BINARY" --check
start_job "C client" make -C clients/c --silent all check-sanitizers
start_job "formats of the releases" scripts/test.sh releases
start_job "Go client" scripts/test.sh go -m "not long"
start_job "other Swift unit tests" swift_tests all --skip "$computing|$with_processes"
start_job "gRPC port" scripts/test.sh grpc -m "not long"
start_job "Swift tests with processes" swift_suites 3 "$with_processes"

run_job "Python client" scripts/test.sh python
run_job fuzzing .build/debug/Fuzz --binary "$SHARDKV_BINARY" --seconds 30 --seed "$seed"
await_job "plain swift build"
await_job "Swift tests that compute"
await_job "simulation tests"
await_job "random histories"

echo "
Left to \`scripts/test.sh release\`: the dashboard, installation, upgrades, sanitizers, chaos and the long runs."
summarize_jobs
