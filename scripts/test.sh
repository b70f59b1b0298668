#!/usr/bin/env bash
# Everything that has to pass before a change lands: lint, generated sources, a build without warnings, all tests, and
# no request that needs more instructions than recorded. Each step says how long it took.
#
#   scripts/test.sh [--quick]
#
# --quick does what belongs to each edit: lint, generated sources, the build, and the tests that start no processes.
# SHARDKV_FUZZ_ITERATIONS=N makes the fuzz tests longer.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"
case "$*" in
"" | --quick) quick=${1:-} ;;
*) fail "unknown arguments: $*; see --help" ;;
esac
cd "$(dirname "$0")/.."
install_missing protoc-c:protobuf-c-compiler protoc:protobuf-compiler shellcheck:shellcheck make:make cc:gcc \
    valgrind:valgrind

name=""
step() {
    if [ -n "$name" ]; then echo "== $name: $((SECONDS - began)) s" >&2; fi
    name=$1 began=$SECONDS
    echo "== $name" >&2
}

step "lint"
swift format lint --strict -r --configuration .swift-format Package.swift Sources Tests
shellcheck -x scripts/*.sh clients/python/tools/*.sh .ci/run

step "generated sources"
scripts/generate-proto.sh --check
clients/python/tools/generate-proto.sh --check
python3 proto/conformance/generator --check

# The same options for building and testing, or the tests would build everything anew.
checks=(-Xswiftc -warnings-as-errors --explicit-target-dependency-import-check error)
export SHARDKV_FUZZ_ITERATIONS=${SHARDKV_FUZZ_ITERATIONS:-2000}
if [ -n "$quick" ]; then
    step "build"
    swift build --build-tests "${checks[@]}"
    step "tests without processes"
    swift test "${checks[@]}" --no-parallel --skip 'IntegrationTests|KVRegistryTests'
    exit
fi

step "release build"
# The tests of processes run the program that users run.
swift build -c release
programs=$(swift build -c release --show-bin-path)
export SHARDKV_BINARY=$programs/shardkv SHARDKV_FAKE_CLUSTER=$programs/shardkv-fake-cluster

# The next steps wait for servers much of the time. The debug build takes the CPU that they leave.
nice -n 19 swift build --build-tests "${checks[@]}" >.build/debug-build.log 2>&1 &
debug_build=$!
trap 'kill "$debug_build" 2>/dev/null || true' EXIT

step "instructions per request"
# A change that is meant to cost more records so: python3 Benchmarks/measure instructions --save
python3 Benchmarks/measure instructions

step "measuring tool"
python3 Benchmarks/measure test

step "Python client"
scripts/test-python.sh

step "gRPC port"
scripts/test-grpc.sh

step "C client"
make -C clients/c --silent check check-sanitizers
# valgrind takes some thirty times as long for the same.
SHARDKV_FUZZ_ITERATIONS=300 make -C clients/c --silent check-valgrind

step "rest of the debug build"
wait "$debug_build" || fail "the debug build failed: $(cat .build/debug-build.log)"
trap - EXIT

step "simulation"
scripts/simulate.sh --histories "${SHARDKV_SIMULATIONS:-300}" --seed 1

step "requests that no client would send"
scripts/fuzz.sh --seconds "${SHARDKV_FUZZ_SECONDS:-60}" --seed 1

step "all tests"
provide_etcd
provide_prometheus
# Short chaos runs among them, and the rules left out that they have to notice.
# One at a time: tests with deadlines must not wait for a core behind those that compute.
SHARDKV_CHAOS=1 swift test "${checks[@]}" --no-parallel 2>&1 | tee .build/tests.log || {
    # The last of these lines is the runner's summary.
    echo "== what failed"
    grep '^✘' .build/tests.log | cut -c -2000
    exit 1
}
