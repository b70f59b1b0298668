#!/usr/bin/env bash
# Injects faults into real servers under load, and checks everything that their clients observed.
#
#   scripts/chaos.sh [--etcd] [--disks] [--seconds N] [--seed S] [--histories K] [--jobs J] [--result PAGE]
#                    [--output DIRECTORY]
#   scripts/chaos.sh --network [--runs N] [--fault KIND] [--seed S] [--jobs J] [--result PAGE] [--output DIRECTORY]
#
# Starts the servers of a small cluster, with a proxy before each, and 20 callers of the Swift client that get, set,
# delete, compare and set, and increment. Others transfer between accounts, take a lock, scan and watch. For N seconds
# it kills, stops, pauses and restarts servers, cuts and slows their links, skews their clocks, and changes the
# shard map. Then every node has to serve again, and the whole history has to be linearizable (docs/testing.md). It
# makes K histories, J at a time, with the seeds from S on. The seed decides what is done, and when. With an odd seed
# the clients send Sets to all replicas; with a multiple of 3 the servers have two threads.
#
# --etcd   The registry is a real etcd, which is stopped, killed and compacted.
# --disks  All writes are durable. Disks fill up, and power cuts drop what was not flushed: one of all nodes for every
#          3 seconds, and at least two. With --not-durable or --no-flush the check has to find lost writes.
#
# --network  Needs root. Each node runs on a machine of its own, a network namespace; three of them also run etcd.
#            Each of N runs has one fault: packets are dropped, or a node pauses, is throttled or dies. The healthy
#            nodes must stay members, no call may fail, and `status` must name the cause. An operator follows its
#            advice, and after four runs a machine is permanently lost. 100 runs with --jobs 3 take about ten minutes.
#
# The last line has the counts of operations, faults and violations. Exits 1 if there are any violations; then schedule,
# history and logs are in DIRECTORY (chaos-failures), and a line says how to run it again. --result adds a row to a
# Markdown file; `Benchmarks/measure record` uses it to update docs/results.
#
# --unsafe-off makes the servers break a rule (lease, hold-read, call-table, …): the check then has to find violations.
# --pause N is the longest that a caller waits between two calls, in milliseconds. --show-schedule says what would
# happen, and does nothing. SHARDKV_BINARY=PROGRAM tests that program instead of building one.
set -euo pipefail

root=$(cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.." && pwd)
# shellcheck source=scripts/requirements.sh
source "$root/scripts/requirements.sh"
help_if_asked "$@"
install_missing cc:gcc
case " $* " in *" --etcd "* | *" --network "*) (cd "$root" && provide_etcd) ;; esac
isolated=()
case " $* " in *" --network "*)
    install_missing ip:iproute2 nft:nftables openssl:openssl
    isolated=(unshare --net)
    [ "$(id -u)" -eq 0 ] || isolated=(sudo "${isolated[@]}")
    ;;
esac

build=(swift build --package-path "$root" -c release)
# The switches that disable rules need a separate build.
case " $* " in *" --unsafe-off"*)
    export SHARDKV_ABLATIONS=1
    build+=(--scratch-path "$root/.build/ablations")
    ;;
esac
"${build[@]}" --product Chaos >&2
directory=$("${build[@]}" --show-bin-path)
if [ -z "${SHARDKV_BINARY:-}" ]; then
    "${build[@]}" --product shardkv >&2
    SHARDKV_BINARY=$directory/shardkv
fi
revision=$(git -C "$root" describe --always --dirty 2>/dev/null || echo unknown)
exec "${isolated[@]}" "$directory/Chaos" --binary "$SHARDKV_BINARY" --revision "$revision" "$@"
