#!/usr/bin/env bash
# Sends requests that no client would send to every method of real servers: numbers at the edges of their types, fields
# that are missing, repeated or of another type. Servers with TLS and tokens also get connections that stall and vanish.
#
#   scripts/fuzz.sh [--seconds N] [--seed S] [--result FILE] [--address-sanitizer]
#   scripts/fuzz.sh --costs [--seconds N] [--seed S]
#
# --costs searches instead for the requests that take the most CPU time and memory at full nodes.
# Exits 1 if a server dies, a request gets no answer, a value of an honest client is gone, a permission is exceeded, or
# memory grows. `Benchmarks/measure record` saves the result in docs/results.
# SHARDKV_BINARY=PROGRAM tests that program instead of building one.
set -euo pipefail

root=$(cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.." && pwd)
# shellcheck source=scripts/requirements.sh
source "$root/scripts/requirements.sh"
help_if_asked "$@"

if [ "${1:-}" = --costs ]; then
    cd "$root"
    provide_etcd
    provide_redis_py
    provide_server
    PYTHONPATH=Tests/Support exec .build/python/bin/python -B Tests/Tools/CostFuzz "${@:2}"
fi

server=(swift build --package-path "$root" -c release --product shardkv)
if [[ " $* " = *" --address-sanitizer "* ]]; then
    # A separate build folder keeps the ordinary build intact.
    server+=(--scratch-path "$root/.build-address-sanitizer" --sanitize address)
    # By default the sanitizer keeps hundreds of MiB in each of the nine servers.
    export ASAN_OPTIONS=detect_leaks=0:quarantine_size_mb=16:max_uar_stack_size_log=16
fi
install_missing cc:gcc

driver=(swift build --package-path "$root" -c release --product Fuzz)
"${driver[@]}" >&2
if [ -z "${SHARDKV_BINARY:-}" ]; then
    "${server[@]}" >&2
    SHARDKV_BINARY=$("${server[@]}" --show-bin-path)/shardkv
fi
export SHARDKV_BINARY
exec "$("${driver[@]}" --show-bin-path)/Fuzz" --binary "$SHARDKV_BINARY" "$@"
