#!/usr/bin/env bash
# Runs the deterministic simulation of whole clusters under faults, and checks their histories.
#
#   scripts/simulate.sh [--histories N | --minutes M] [--seed S] [--jobs J] [--result PAGE] [--verbose]
#   scripts/simulate.sh --each-rule [--histories N]
#   scripts/simulate.sh --unsafe-off RULE …
#
# Each history runs real nodes and the state machines of the client in one thread, on a simulated network, registry and
# clock: messages are delayed, lost and duplicated, links cut, processes paused, crashed and restarted, maps changed
# (docs/testing.md). The seed decides all of it: the same one gives the same history, to the last message.
#
# --minutes M runs the seeds from S on until that time is over. --jobs J histories run at a time, --verbose tells
# everything that happens, and --without FAULT leaves a fault out. --unsafe-off RULE makes the servers break a rule.
# --each-rule disables each rule in turn and exits with 1 if the check does not notice it in N histories. It skips the
# rules that only a scripted test exercises.
#
# The summary counts the operations, the faults, and the checks of each promise. A history with a violation prints its
# seed, and the exit code is 1. --result adds a row to a Markdown file.
set -euo pipefail

root=$(cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.." && pwd)
# shellcheck source=scripts/requirements.sh
source "$root/scripts/requirements.sh"
help_if_asked "$@"
# shellcheck disable=SC2119
install_missing

build=(swift build --package-path "$root" -c release --product Simulate)
# The switches that disable rules need a separate build.
case " $* " in *" --unsafe-off"* | *" --each-rule "*)
    export SHARDKV_ABLATIONS=1
    build+=(--scratch-path "$root/.build/ablations")
    ;;
esac
"${build[@]}" >&2
revision=$(git -C "$root" describe --always --dirty 2>/dev/null || echo unknown)
exec "$("${build[@]}" --show-bin-path)/Simulate" --revision "$revision" "$@"
