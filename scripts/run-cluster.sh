#!/usr/bin/env bash
# Builds ShardKV and runs a cluster on this machine: one server for every node of a shard map.
#
#   scripts/run-cluster.sh SHARDMAP [--release] [--data-dir DIR] [-- SERVER-OPTION…]
#
# By default the data is only in memory, and each run is a new cluster. With --data-dir the whole cluster lives in DIR:
# each node's records in DIR/NODE, and the registry in DIR/registry. DIR may be moved or deleted between runs.
#
# Each server gets an admin port from 9100 up and a gRPC port from 9200 up, where they are free. If the map has
# hashTags, it also gets a Redis port from 9300 up, and one for Redis Cluster clients from 9400 up. A restart
# uses the same ports, unless another program has taken or released one of them.
#
# Prints "ready" once every node serves all its shards. Ctrl-C or SIGTERM stops the servers, each after its drain, and
# exits 0. If a server does not start, says why, stops the others and exits 1. A server that exits later is reported
# and the others keep running.
#
# It runs the release build if that is newer than all sources. Otherwise it makes a debug build, which compiles sooner
# and which scripts/test.sh reuses. --release makes the release build first. .build/bin/shardkv links to the build that
# runs. SHARDKV_BINARY=PROGRAM runs that program instead of building one.
set -euo pipefail

# shellcheck source=scripts/lib/requirements.sh
source "$(dirname "$(realpath "$0")")/lib/requirements.sh"
help_if_asked "$0" "$@"

case ${1:-} in
"" | -*) fail "usage: scripts/run-cluster.sh SHARDMAP [--release] [--data-dir DIR] [-- SERVER-OPTION…]" ;;
esac
map=$1
shift
data='' wants_release=false
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    case $1 in
    --release) wants_release=true ;;
    --data-dir)
        [ -n "${2:-}" ] || fail "--data-dir needs a directory"
        [[ $2 != [~\$\"\']* && ${2%%/*} != *: ]] ||
            fail "--data-dir must be a local directory; if you mean $2, begin with ./"
        mkdir -p "$2"
        data=$(realpath "$2")
        shift
        ;;
    *) fail "unexpected argument $1; options for the servers go after --" ;;
    esac
    shift
done
[ $# -eq 0 ] || shift
[[ " $* " != *" --data-dir"[\ =]* ]] || fail "give --data-dir before --, so that each node gets a directory of its own"
# A shell that is set up for another cluster must not make these servers join it, or use its files.
unset SHARDKV_SERVER_{DATA_DIR,REGISTRY,ETCD_CA,ETCD_CERTIFICATE,ETCD_KEY,CLUSTER_SECRET_FILE}
# Nor may its TLS settings make this script speak TLS to servers that have no certificate.
[[ " $* " = *" --tls-certificate"* || -n ${SHARDKV_SERVER_TLS_CERTIFICATE:-} ]] ||
    unset SHARDKV_TLS_{CA,CERTIFICATE,KEY,SERVER_NAME} SHARDKV_TOKEN{,_FILE}

quoted() { printf %q "$1"; }

has_current_release() {
    local program=$repository/.build/release/shardkv
    [ -x "$program" ] &&
        [ -z "$(find "$repository/Package.swift" "$repository/Sources" -type f -newer "$program" -print -quit)" ]
}

build_note=
if [ -n "${SHARDKV_BINARY:-}" ]; then
    shardkv=$SHARDKV_BINARY
else
    # shellcheck disable=SC2119
    install_missing
    configuration=release
    if $wants_release; then
        swift build --package-path "$repository" --product shardkv -c release >&2
    elif ! has_current_release; then
        configuration=debug
        echo "Building ShardKV. The first build takes a few minutes; later ones take seconds." >&2
        swift build --package-path "$repository" --product shardkv "${compiler_options[@]}" >&2
        build_note="
This is a debug build, which is many times slower than a release build. For full speed, run:
  $(quoted "$0") $(quoted "$map") --release
"
    fi
    shardkv=$repository/.build/bin/shardkv
    mkdir -p "$repository/.build/bin"
    ln -sf "../$configuration/shardkv" "$shardkv"
fi

names=$("$shardkv" shardmap show --names "$map")
[ -n "$names" ] || fail "$map has no nodes"
description=$("$shardkv" shardmap show --json "$map")
logs=$(mktemp -d "${TMPDIR:-/tmp}/shardkv-cluster.XXXXXX")

# The signal handler only sets this flag, which the loops below poll.
stopping=
trap 'stopping=1' INT TERM HUP

# The servers that run: process id → node.
declare -A servers=()

log_of() { echo "$logs/${1//\//_}.log"; }

# The script reports through descriptor 3. While servers run, standard error is silenced, because bash would report each
# killed process there.
exec 3>&2

# Prints why a server exited with CODE: the signal that killed it (code 128 + signal), or else the last error in its
# log, or else the log's last line.
exit_reason() { # NODE CODE
    local log
    log=$(log_of "$1")
    if [ "$2" -gt 128 ] && kill -l "$2" >/dev/null 2>&1; then
        echo "killed by SIG$(kill -l "$2")"
    else
        grep -i '^error:' "$log" | tail -n 1 | grep . || tail -n 1 "$log"
    fi
}

# Sleeps, but returns early if a signal arrives.
# `sleep` inherits the port locks, so it must not outlive the script.
pause() {
    sleep "$1" &
    wait $! || { kill -KILL $! && wait $!; } || true
}

# Reports the servers that have exited, and forgets them; fails if there are any.
check_servers() {
    local process code status=0
    for process in "${!servers[@]}"; do
        if ! kill -0 "$process" 2>/dev/null; then
            code=0
            wait "$process" || code=$?
            echo "${servers[$process]} exited with code $code: $(exit_reason "${servers[$process]}" "$code")" >&3
            unset "servers[$process]"
            status=1
        fi
    done
    return $status
}

# Waits for up to 30 s until each server has its port. Until then, the servers of another run could answer in its place.
await_ports() { # SERVER-OPTION…
    local name end=$((SECONDS + 30))
    # At such a level a server does not log its port. But one that is refused gives up after two seconds.
    [[ ! "$* --log-level=${SHARDKV_SERVER_LOG_LEVEL:-}" =~ --log-level[\ =](notice|warning|error|critical) ]] ||
        end=$((SECONDS + 4))
    for name in "${servers[@]}"; do
        until grep -qs 'listening on ' "$(log_of "$name")" || [ $SECONDS -ge $end ]; do sleep 0.1; done
    done
}

# Waits until all nodes serve; fails, having said why, if a server exits or 30 s more pass.
await_ready() { # SERVER-OPTION…
    local waiter has_advised=false
    (await_ports "$@" && exec "$shardkv" status --shardmap "$map" --wait-ready 30s) >"$logs/status" 2>&1 &
    waiter=$!
    while kill -0 $waiter 2>/dev/null; do
        if [ -n "$stopping" ] || ! check_servers; then
            kill $waiter 2>/dev/null || true
            return 1
        fi
        if ! $has_advised && grep -qs 'the start waits: ' "$logs"/*.log; then
            has_advised=true
            echo "The registry of $data is missing or stale. While this script waits, run in another terminal:" >&3
            echo "  $(quoted "$shardkv") registry rebuild --shardmap $(quoted "$(realpath "$map")")" >&3
        fi
        pause 0.1
    done
    if ! wait $waiter; then
        tail -n 1 "$logs/status" >&3
        return 1
    fi
    check_servers
}

stop_servers() {
    local process waited=0
    # Another signal must not leave servers behind.
    trap '' INT TERM HUP
    for process in "${!servers[@]}"; do
        # A paused process handles SIGTERM only when it resumes.
        kill -TERM "$process" 2>/dev/null || true
        kill -CONT "$process" 2>/dev/null || true
    done
    for process in "${!servers[@]}"; do
        while kill -0 "$process" 2>/dev/null; do
            if [ $waited -eq 600 ]; then
                echo "${servers[$process]} did not stop; killing the remaining servers" >&3
                kill -KILL "${!servers[@]}" 2>/dev/null || true
            fi
            pause 0.1
            waited=$((waited + 1))
        done
    done
}

# The ports that the shard map or the options name, or that an open socket of this machine has. Closed connections of
# the previous run linger for a minute with inode 0, but do not prevent a server from listening.
taken=" $({
    grep -oE ':[0-9]+' <<<"$description $*" | tr -d :
    cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | while read -r _ address _ _ _ _ _ _ _ inode _; do
        [[ $address != *:* || $inode == 0 ]] || echo $((16#${address##*:}))
    done
} | sort -u | tr '\n' ' ' || true)"

# Fails if another run of this script has chosen the port already. The lock lasts until the cluster ends.
claim() { # PORT
    local lock folder=/tmp/shardkv-port-$1
    (umask 022 && mkdir -p "$folder") 2>/dev/null && [ -r "$folder" ] || return 0
    exec {lock}<"$folder"
    flock --nonblock "$lock" && return
    exec {lock}<&-
    return 1
}

# Gives the next server OPTION with a free port from FIRST up, and sets `address`; not if the user gave that option.
open_port() { # OPTION FIRST
    local port=$2
    address=
    [[ " ${options[*]} " != *" $1"[\ =]* ]] || return 0
    while [[ $taken == *" $port "* ]] || ! claim "$port"; do port=$((port + 1)); done
    taken+="$port "
    address=127.0.0.1:$port
    options+=("$1" "$address")
}

advice=
if [ -n "$data" ] && [ -n "$(ls "$data")" ]; then
    advice="
$data has an earlier cluster. If this map does not fit it, run the earlier map, or choose another --data-dir."
fi

addresses=
while IFS= read -r name; do
    options=("$@")
    open_port --admin-listen 9100
    addresses+=$'\n'"  $name${address:+  dashboard http://$address}"
    open_port --grpc-listen 9200
    addresses+=${address:+  gRPC $address}
    if [[ $description == *'"hash_tags":true'* ]]; then
        open_port --redis-listen 9300
        addresses+=${address:+  Redis redis://$address}
        open_port --redis-cluster-listen 9400
    fi
    # setsid lets Ctrl-C reach only this script, which then stops all servers.
    setsid "$shardkv" server --shardmap "$map" --node="$name" --run-folder "${data:-$logs}" \
        ${data:+--data-dir "$data/${name//\//_}"} "${options[@]}" >"$(log_of "$name")" 2>&1 </dev/null &
    servers[$!]=$name
done <<<"$names"

if ! await_ready "$@" 2>/dev/null; then
    stop_servers 2>/dev/null
    [ -z "$stopping" ] || exit 0
    fail "the cluster did not start; the servers' logs are in $logs$advice"
fi

kept="Its data is lost when it stops; use --data-dir DIR to keep the data."
[ -z "$data" ] || kept="Its data stays in $data."

cat <<END
ready
$addresses

The servers' logs are in $logs. Try, in another terminal:

  export SHARDKV_SHARDMAP=$(quoted "$(realpath "$map")")
  $(quoted "$shardkv") set greeting hello
  $(quoted "$shardkv") get greeting
  $(quoted "$shardkv") status
  $(quoted "$shardkv") stress --duration 10s
$build_note
Ctrl-C stops the cluster. $kept
END
while [ -z "$stopping" ]; do
    check_servers || true
    pause 1
done 2>/dev/null
stop_servers 2>/dev/null
