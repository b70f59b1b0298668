#!/usr/bin/env bash
# Runs the tests. Each suite first installs or builds what it lacks.
#
#   scripts/test.sh                      the core tier: core unit tests, the specification, and each main feature
#   scripts/test.sh all                  the CI tier: lint, the core tier, and all other tests that are not long
#   scripts/test.sh release              the release tier: everything else; it resumes after an interruption
#   scripts/test.sh TARGET [--filter X]  builds and runs one Swift test target, such as KVReplicaTests
#   scripts/test.sh SUITE [ARGUMENT…]    `scripts/test.sh SUITE --help` describes the arguments
#
# On two 2 GHz cores, including the builds, the core tier takes 7 to 10 minutes in a fresh clone, or 4 after
# scripts/run-cluster.sh. The CI tier takes about 45 minutes there. Allow most of a day for the release tier.
#
# A TARGET skips its slow tests unless you set SHARDKV_TEST_TIER=all.
#
# SUITE         WHAT IT TESTS                                               MINUTES   NEEDS
# lint          format, types, shell scripts, links and generated sources   1
# python        the Python client                                           3
# grpc          the gRPC port, with third-party clients                     2         release build
# go            the Go client and the gRPC recipes, also under faults       8         release build
# redis         the Redis port, beside a real Redis or Valkey               1 to 30   release build
# redis-suites  the Redis port, with the tests of Redis and of redis-py     10 to 30  release build
# recovery      fixed schedules of crashes, power cuts and failed disks     4 to 15   release build
# releases      the files and frames of each release, and the .proto files  1         release build
# simulate      random histories of a simulated cluster                     any       release build
# chaos         random faults of real servers, under load                   2 a run   release build; root for all faults
# drill         every disaster in turn, with 2 GiB of data                  3 to 50   release build, 10 GiB of memory
# upgrade       from the last release and back, under load and faults       35        two release builds, git
# fuzz          malformed requests and connections                          any       release build
# sanitizers    memory errors and data races, under load and failovers      30        two builds of its own
# grpc-faults   generated stubs in Python, Go and C, under faults           5         release build, root
# page          the dashboard in headless Chromium, and the alerts          4         release build
# setup         the manual's commands, on hosts with systemd and SSH        5         release build, root
# package       each part of a release, in a fresh root                     3         scripts/package.sh, root
# containers    the Kubernetes guide, on a real kubelet and under load      25        scripts/package.sh, root
#
# The suites' minutes are rough, and exclude the build. SHARDKV_BINARY=PROGRAM tests that program instead of a
# release build, except in the tiers, simulate and sanitizers. docs/internals/testing.md explains the suites.
set -euo pipefail
# shellcheck source=scripts/lib/requirements.sh
source "$(dirname "$(realpath "$0")")/lib/requirements.sh"
# shellcheck source=scripts/lib/jobs.sh
source "$repository/scripts/lib/jobs.sh"
# shellcheck source=scripts/lib/swift-tests.sh
source "$repository/scripts/lib/swift-tests.sh"

case ${1:-} in
-h | --help) help_if_asked "$0" "$1" ;;
-*) fail "unknown option $1; see scripts/test.sh --help" ;;
"") set -- core ;;
esac
suite=$1
shift

refuse_arguments() { fail "unknown arguments: $*; see scripts/test.sh $suite --help"; }

# A suite begins in the repository. If its arguments can be paths, it returns to the caller's directory.
# shellcheck disable=SC2034
caller=$PWD
[ -z "${SHARDKV_BINARY:-}" ] || SHARDKV_BINARY=$(realpath -ms "$SHARDKV_BINARY")
cd "$repository"

# The tests start Python hundreds of times, so it must cache its bytecode.
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX=$repository/.build/pycache

if [[ $suite = *Tests ]]; then
    grep -qxF "$suite" <(test_targets) || fail "there is no test target '$suite'; choose from $(test_targets | xargs)"
    help_if_asked scripts/test.sh "$@"
    test_target "$suite" "$@"
else
    file=scripts/lib/suites/$suite.sh
    [[ $suite != */* && -f $file ]] || fail "there is no suite '$suite'; scripts/test.sh --help lists them"
    help_if_asked "$file" "$@"
    # shellcheck source=/dev/null
    source "$file"
fi
