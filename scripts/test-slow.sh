#!/usr/bin/env bash
# The tests that need a release build or much time: instructions per request, the measuring tool, the C client under
# sanitizers, simulation, each rule left out, fuzzing, recovery, the small drill and chaos. Each step says how long it
# took.
#
#   scripts/test-slow.sh [--short]
#
# --short takes fewer histories and seconds, and leaves out the long tests of recovery, as .ci/run does. docs/testing.md
# has the commands for still longer runs.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"
case "$*" in
"") histories=3000 fuzz_seconds=300 ;;
--short) histories=300 fuzz_seconds=30 ;;
*) fail "unknown arguments: $*; see --help" ;;
esac
cd "$(dirname "$0")/.."
install_missing make:make cc:gcc valgrind:valgrind
provide_etcd

step "release build with the rules' switches"
release=$(swift build -c release --show-bin-path)
switches=$PWD/.build/with-switches
SHARDKV_ABLATIONS=1 swift build -c release
mkdir -p "$switches"
cp "$release/shardkv" "$release/Simulate" "$release/Fuzz" "$switches"

# It comes second, so that the program in the build folder is the one for users. Only the server's modules differ.
step "release build"
SHARDKV_ABLATIONS=0 swift build -c release --product shardkv
export SHARDKV_BINARY=$release/shardkv

# Chaos needs the debug build. It takes the CPU that the next steps leave.
beside .build/debug-build.log nice -n 19 swift build --build-tests "${debug_options[@]}"

step "instructions per request"
# A change that is meant to cost more records so: python3 Benchmarks/measure instructions --save
python3 Benchmarks/measure instructions

step "measuring tool"
python3 Benchmarks/measure test

step "C client under sanitizers"
SHARDKV_FUZZ_ITERATIONS=2000 make -C clients/c --silent check-sanitizers
# valgrind takes some thirty times as long for the same.
SHARDKV_FUZZ_ITERATIONS=300 make -C clients/c --silent check-valgrind

step "simulation"
"$switches/Simulate" --histories "$histories" --seed 1

step "each rule left out"
# Each rule needs only the histories up to its first violation.
"$switches/Simulate" --each-rule --histories 5000 --seed 1

step "requests that no client would send"
"$switches/Fuzz" --binary "$SHARDKV_BINARY" --seconds "$fuzz_seconds" --seed 1

step "recovery"
scripts/test-recovery.sh "$@"

step "small drill"
scripts/drill.sh --small

step "rest of the debug build"
wait "$job" || fail "the debug build failed: $(cat .build/debug-build.log)"

step "chaos"
# Short runs, and the rules left out that they have to notice.
SHARDKV_CHAOS=1 SHARDKV_BINARY=$switches/shardkv \
    swift test "${debug_options[@]}" --skip-build --no-parallel --filter ChaosTests
step
