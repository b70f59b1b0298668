#!/usr/bin/env bash
# Restarts all nodes of a cluster, one after the other, so that no call fails.
#
#   scripts/rolling-restart.sh URL|SHARDMAP COMMAND…
#
# For each node: waits until all nodes serve their shards and `shardkv node may-stop` agrees. Then it runs COMMAND,
# which must stop the node's server by SIGTERM and start it again. {} in it is the node's name:
#
#   scripts/rolling-restart.sh shardkv://10.0.0.1:9000,10.0.0.2:9000 ssh {} sudo systemctl restart shardkv@{}
#
# SIGTERM is all that a server needs: it hands its shards to the other nodes, sends its clients there, and exits.
# Aborts, and says why, if COMMAND fails, or if it has to wait for ten minutes in which no copy makes progress.
#
# SHARDKV_BINARY=PROGRAM uses that program instead of the installed one.
set -euo pipefail

fail() {
    echo "error: $*" >&2
    exit 1
}

# The package ships this script alone, so it must not source another one.
case ${1:-} in
-h | --help)
    sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
esac
[ $# -ge 2 ] || fail "usage: rolling-restart.sh URL|SHARDMAP COMMAND…"
shardkv=${SHARDKV_BINARY:-shardkv}
case $1 in
*://*) cluster=(--url "$1") ;;
*) cluster=(--shardmap "$1") ;;
esac
shift

# One node's address is enough: the others are known before it restarts.
map=$(mktemp)
trap 'rm -f "$map"' EXIT
"$shardkv" shardmap get "${cluster[@]}" >"$map"
cluster=(--shardmap "$map")

await_ready() {
    local status copied last="" told="" deadline=$((SECONDS + 600))
    # The planner may have changed the map.
    if status=$("$shardkv" shardmap get "${cluster[@]}" 2>/dev/null); then echo "$status" >"$map"; fi
    until status=$("$shardkv" status --wait-ready 10 "${cluster[@]}"); do
        copied=$("$shardkv" status --json "${cluster[@]}" | grep -oE '"copied_keys":[0-9]+' || true)
        [ "$copied" = "$last" ] || deadline=$((SECONDS + 600))
        last=$copied
        [ $SECONDS -lt $deadline ] || fail "the cluster is not ready: ${status%%$'\n'*}"
        [ "${status%%$'\n'*}" = "$told" ] || echo "waiting: ${status%%$'\n'*}" >&2
        told=${status%%$'\n'*}
        sleep 1
    done
}

for node in $("$shardkv" shardmap show --nodes "$map"); do
    await_ready
    answer=$("$shardkv" node may-stop "$node" --wait 10m "${cluster[@]}") || fail "$answer"
    echo "restarting $node"
    "${@//\{\}/$node}"
done
await_ready
echo "all nodes are restarted"
