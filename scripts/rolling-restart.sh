#!/usr/bin/env bash
# Restarts all nodes of a cluster, one after the other, so that no call fails.
#
#   scripts/rolling-restart.sh URL|SHARDMAP COMMAND…
#
# For each node: waits until all nodes serve their shards, all etcd members are up, and `shardkv node may-stop` agrees.
# Then it runs COMMAND, which must stop the node's server by SIGTERM and start it again. {} in it is the node's name:
#
#   scripts/rolling-restart.sh shardkv://10.0.0.1:9000,10.0.0.2:9000 ssh {} sudo systemctl restart shardkv@{}
#
# SIGTERM is all that a server needs: it hands its shards to the other nodes, sends its clients there, and exits.
# COMMAND may return early, as a reboot does. The script goes on only when the node is a new process and serves again.
# It aborts, and says why, if COMMAND fails, or if it has to wait for ten minutes in which no copy makes progress.
#
# SHARDKV_BINARY=PROGRAM uses that program instead of the installed one.
# SHARDKV_RESTART_SECONDS=N replaces the ten minutes.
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
patience=${SHARDKV_RESTART_SECONDS:-600}
[[ $patience =~ ^[1-9][0-9]{0,5}$ ]] || fail "SHARDKV_RESTART_SECONDS must be a whole number from 1 to 999999"
case $1 in
-*) fail "unknown option ${1@Q}; see --help" ;;
*://*) cluster=(--url "$1") ;;
*) cluster=(--shardmap "$1") ;;
esac
shift

# One node's address is enough: the others are known before it restarts.
map=$(mktemp)
trap 'rm -f "$map"' EXIT
"$shardkv" shardmap get "${cluster[@]}" >"$map"
cluster=(--shardmap "$map")

# The planner may have changed the map.
refresh_map() {
    local newest
    if newest=$("$shardkv" shardmap get "${cluster[@]}" 2>/dev/null); then echo "$newest" >"$map"; fi
}

await_ready() {
    local status copied last="" told="" deadline=$((SECONDS + patience))
    refresh_map
    until status=$("$shardkv" status --wait-ready 10s "${cluster[@]}"); do
        copied=$("$shardkv" status --json "${cluster[@]}" | grep -oE '"copied_keys":[0-9]+' || true)
        [ "$copied" = "$last" ] || deadline=$((SECONDS + patience))
        last=$copied
        [ $SECONDS -lt $deadline ] || fail "the cluster is not ready: ${status%%$'\n'*}"
        [ "${status%%$'\n'*}" = "$told" ] || echo "waiting: ${status%%$'\n'*}" >&2
        told=${status%%$'\n'*}
        sleep 1
    done
}

# Prints the name and state of each etcd member, or nothing if the cluster has no etcd. Fails if no node answers.
etcd_members() {
    local status
    status=$("$shardkv" status --json "${cluster[@]}" 2>/dev/null) || true
    [[ $status == *'"uptime_ms":'* ]] || return 1
    grep -oE '"name":"[^"]*","up":(true|false)' <<<"$status" || true
}

# await_safe_stop NODE. COMMAND may reboot a host together with its etcd member, so no other member may be down.
await_safe_stop() {
    local answer members down reason told="" healthy_since="" deadline=""
    while true; do
        await_ready
        answer=$("$shardkv" node may-stop --wait "${patience}s" "${cluster[@]}" -- "$1") || fail "$answer"
        if ! members=$(etcd_members); then
            reason="no node reports the state of etcd"
        elif down=$(grep ':false$' <<<"$members" | cut -d'"' -f4 | paste -sd,); then
            reason="etcd member $down is down"
        else
            # The nodes take up to 7 s to notice that a member is down, so a single report may be stale.
            : "${healthy_since:=$SECONDS}"
            if [ -z "$members" ] || [ $((SECONDS - healthy_since)) -ge 8 ]; then return 0; fi
            sleep 4
            continue
        fi
        healthy_since=
        : "${deadline:=$((SECONDS + patience))}"
        [ $SECONDS -lt "$deadline" ] || fail "$reason; repair it, and run this script again"
        [ "$reason" = "$told" ] || echo "waiting: $reason" >&2
        told=$reason
        sleep 1
    done
}

# This machine's uptime in milliseconds, which no correction of its clock changes.
now() {
    local seconds
    read -r seconds _ </proc/uptime
    echo $((10#${seconds/./} * 10))
}

# The age of a node's process in milliseconds, or nothing if it does not answer.
age_of() {
    "$shardkv" status --json --node="$1" "${cluster[@]}" 2>/dev/null |
        grep -oE '"uptime_ms":[0-9]+' | cut -d: -f2 || true
}

# await_new_process NODE AGE TIME: the old process had at least that age at that time, and a new one had none. The limit
# lies halfway between them, because two machines' clocks differ in speed.
await_new_process() {
    local age limit reason told="" deadline=$((SECONDS + patience))
    while true; do
        limit=$(($(now) - $3 + $2 / 2))
        age=$(age_of "$1")
        if [ -z "$age" ]; then
            reason="$1 does not answer"
            refresh_map
        elif [ "$age" -ge "$limit" ]; then
            reason="$1 is still the same process"
        else
            return 0
        fi
        [ $SECONDS -lt $deadline ] || fail "$reason, $patience s after the command; no further node was restarted"
        [ "$reason" = "$told" ] || echo "waiting: $reason" >&2
        told=$reason
        sleep 0.5
    done
}

nodes=$("$shardkv" shardmap show --names "$map")
[ -n "$nodes" ] || fail "the shard map has no node"
mapfile -t names <<<"$nodes"
for node in "${names[@]}"; do
    await_safe_stop "$node"
    age=$(age_of "$node")
    began=$(now)
    echo "restarting $node"
    "${@//\{\}/"$node"}" || fail "the command for $node has failed with code $?; no further node was restarted"
    await_new_process "$node" "${age:-0}" "$began"
done
await_ready
echo "all nodes are restarted"
