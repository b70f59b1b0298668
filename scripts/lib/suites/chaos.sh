#!/usr/bin/env bash
# Injects faults into real servers under load, and checks everything that their clients observed.
#
#   scripts/chaos.sh [--runs N] [--jobs J] [--seed S] [--seconds N] [--sieges N] [--fault KIND] [--varied]
#                    [--result PAGE] [--output DIRECTORY]
#
# Each run starts the reference cluster and about 30 callers, and draws its faults from one list: of processes, links,
# disks, clocks, the shard map, etcd and callers (docs/testing.md). In a siege one node or link is faulty, and no call
# may fail. In a storm of --seconds, faults of all nodes overlap. In the last siege a machine is permanently lost. The
# whole history has to be linearizable. The seed decides what is done, and when. With --varied it also draws the
# cluster. Without root, the faults that need it are left out, and a notice names them.
#
# The last line has the counts of operations, faults and violations. Exits 1 if there are any violations; then schedule,
# history and logs are in DIRECTORY (chaos-failures), and a line says how to run it again. --result adds a row to a
# Markdown file; `Benchmarks/measure record` uses it to update docs/results.
#
# With --not-durable, --no-flush or --unsafe-off RULE (lease, hold-read, call-table, …) the check has to find
# violations. --pause N is the longest that a caller waits between two calls, in milliseconds. --show-schedule says what
# would happen, and does nothing. SHARDKV_BINARY=PROGRAM tests that program instead of building one.
set -euo pipefail

root=$(cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.." && pwd)
# shellcheck source=scripts/requirements.sh
source "$root/scripts/requirements.sh"
help_if_asked "$@"
install_missing cc:gcc
[ "$(id -u)" -ne 0 ] || install_missing ip:iproute2 nft:nftables
(cd "$root" && provide_etcd)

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
exec "$directory/Chaos" --binary "$SHARDKV_BINARY" --revision "$revision" "$@"
