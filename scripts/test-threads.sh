#!/usr/bin/env bash
# Looks for data races: three servers with ThreadSanitizer, two event loops and a disk each, under load at the native
# and the gRPC port. One server is killed under load, starts again and copies.
#
#   scripts/test-threads.sh [--seconds N] [--result FILE]
#
# Each of the four rounds of load takes N seconds (default: 5). Exits 1 if the sanitizer reports anything, a server
# ends, an answer is wrong, or a kind of load never succeeds. The result can stay in docs/results.
#
# SHARDKV_BINARY=PROGRAM is the client; without it the sanitizer's build is the client too, which is slower.
set -euo pipefail

root=$(cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.." && pwd)
# shellcheck source=scripts/requirements.sh
source "$root/scripts/requirements.sh"
help_if_asked "$@"

seconds=5 result=
while [ $# -gt 0 ]; do
    case $1:${2:+given} in
    --seconds:given) seconds=$2 ;;
    --result:given) result=$2 ;;
    *) fail "usage: scripts/test-threads.sh [--seconds N] [--result FILE]" ;;
    esac
    shift 2
done
install_missing h2load:nghttp2-client python3:python3

scratch=$root/.build/thread-sanitizer
server=$scratch/debug/shardkv
client=${SHARDKV_BINARY:-$server}
locks=$root/Tests/Support/ThreadSanitizer/locks.c
mkdir -p "$scratch"
# Swift's own clang knows Swift's calling convention.
"$(dirname "$(realpath "$(command -v swift)")")/clang" -c -fPIC -O1 -Wall -Werror -o "$scratch/locks.o" "$locks"
link=(-Xlinker "$scratch/locks.o")
for name in $(nm "$scratch/locks.o" | sed -n 's/.* T __wrap_//p'); do link+=(-Xlinker "--wrap=$name"); done
# SwiftPM does not know that the program depends on this file.
[ "$server" -nt "$locks" ] || rm -f "$server"
swift build --package-path "$root" --scratch-path "$scratch" --product shardkv --sanitize thread \
    -debug-info-format none --disable-index-store "${link[@]}" >&2

work=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-threads.XXXXXX")
mkdir "$work/reports"
declare -A servers=()
loads=()

finish() {
    local status=$?
    kill -KILL "${servers[@]}" "${loads[@]}" 2>/dev/null || true
    wait 2>/dev/null
    if [ $status -eq 0 ]; then
        rm -r "$work"
    else
        grep -rh ^SUMMARY "$work/reports" | sort | uniq -c | swift demangle --simplified >&2 || true
        echo "The logs and the sanitizer's reports are in $work." >&2
    fi
}
trap finish EXIT

# Node N has the native port N and the gRPC port N + 3 of these.
read -ra ports < <(python3 -c '
import socket
listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(6)]
print(*(listener.getsockname()[1] for listener in listeners))')
export SHARDKV_SHARDMAP=$work/map.json
cat >"$SHARDKV_SHARDMAP" <<END
{
  "numShards": 3,
  "nodes": {
    "n0": { "address": "127.0.0.1", "port": ${ports[0]} },
    "n1": { "address": "127.0.0.1", "port": ${ports[1]} },
    "n2": { "address": "127.0.0.1", "port": ${ports[2]} }
  },
  "shards": { "1": ["n0", "n1", "n2"], "2": ["n1", "n2", "n0"], "3": ["n2", "n0", "n1"] }
}
END

start() { # NODE
    TSAN_OPTIONS="log_path=$work/reports/n$1 history_size=4" \
        "$server" server --shardmap "$SHARDKV_SHARDMAP" --node "n$1" --threads 2 --data-dir "$work/n$1" \
        --durability logged \
        --registry "$work/registry" --grpc-listen "127.0.0.1:${ports[$1 + 3]}" >>"$work/n$1.log" 2>&1 </dev/null &
    servers[$1]=$!
}

await_ready() { "$client" status --wait-ready 120 >"$work/status" 2>&1 || fail "$(tail -n 1 "$work/status")"; }

stress() { # KIND OPTION…
    "$client" stress --duration "${seconds}s" --get-qps 100 --set-qps 100 --max-pending 8 --num-keys 50 --timeout 10s \
        --json "$work/$1.$round.json" "${@:2}" >"$work/$1.$round.log" 2>&1 &
    loads+=($!)
}

# All nodes get Sets of one key without a call id, so two of them pass the Sets on to the primary.
grpc_sets() { # NODE
    h2load --duration "$seconds" --clients 4 --rps 20 --data "$work/set" -H 'content-type: application/grpc' \
        -H 'te: trailers' "http://127.0.0.1:${ports[$1 + 3]}/kv.Kv/Set" >"$work/grpc$1.$round.log" 2>&1 &
    loads+=($!)
}

begin_round() {
    round=$((${round:-0} + 1))
    step "$1"
    # A gRPC message of 9 bytes: SetRequest { key: "key" and the round, value: "v" }.
    printf '\0\0\0\0\x09\x0a\x04key%d\x12\x01v' "$round" >"$work/set"
    stress expiring --ttl 300ms
    stress replicated --ttl none --replicate
    stress durable --ttl none --durability durable --value-bytes 2KiB
    local node
    for node in "${!servers[@]}"; do grpc_sets "$node"; done
}

end_round() {
    local load
    for load in "${loads[@]}"; do wait "$load" || fail "a load of round $round ended with code $?"; done
    loads=()
    [ "$("$client" get "key$round")" = v ] || fail "no Set over gRPC took effect in round $round"
}

for node in 0 1 2; do start $node; done
await_ready
begin_round "all nodes serve"
end_round

begin_round "a node is killed"
sleep 1
kill -KILL "${servers[0]}"
wait "${servers[0]}" 2>/dev/null || true
unset "servers[0]"
end_round

begin_round "it starts again and copies"
start 0
end_round
await_ready

begin_round "all nodes serve again"
end_round

step "the nodes stop"
kill -TERM "${servers[@]}"
for node in "${!servers[@]}"; do
    wait "${servers[$node]}" || fail "n$node ended with code $?"
    unset "servers[$node]"
done
step
[ -z "$(ls "$work/reports")" ] || fail "the sanitizer reported"

succeeded() { # KIND
    python3 -c '
import json, sys
runs = [json.load(open(file)) for file in sys.argv[1:]]
counts = [sum(run[calls]["succeeded"] for run in runs) for calls in ("get", "set")]
print(*counts, sep=" | ")
sys.exit(0 in counts)' "$work/$1".*.json || fail "no Get or no Set of the $1 load succeeded"
}
expiring=$(succeeded expiring)
replicated=$(succeeded replicated)
durable=$(succeeded durable)

[ -z "$result" ] || exec >"$result"
cat <<END
# Data races

\`scripts/test-threads.sh --seconds $seconds\`, revision $(git -C "$root" rev-parse --short HEAD), $(date -u +%FT%TZ).
Three servers of a debug build with ThreadSanitizer run with \`--threads 2\` and data directories. Under load, one is
killed, starts again and copies. At the end all stop by SIGTERM.

| load | Gets | Sets |
|---|---|---|
| a time to live of 300 ms | $expiring |
| replicated Sets | $replicated |
| durable Sets | $durable |
| gRPC without call ids, at all nodes (answers of any status) | 0 | $(awk '/^status codes:/ { sum += $3 } END { print sum }' "$work"/grpc*.log) |

**Reports: none.** No report is suppressed. \`Tests/Support/ThreadSanitizer/locks.c\` changes what the sanitizer sees in two ways:
- It tells when a contended \`Mutex\` changes hands.
- Atomic operations of 32 bits, which all locks use, order threads but do not count as accesses. So the use of a freed
  lock alone would go unnoticed.

The run does not cover TLS, etcd, the admin port or a change of the map. The sanitizer does not see accesses inside the
system's libraries, except for calls such as \`memcpy\`.
END
