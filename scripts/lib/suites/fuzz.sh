# Sends requests that no client would send to every method of real servers: numbers at the edges of their types, fields
# that are missing, repeated or of another type. Servers with TLS and tokens also get connections that stall and vanish.
#
#   scripts/test.sh fuzz [--seconds N] [--seed S] [--result FILE] [--address-sanitizer]
#   scripts/test.sh fuzz --costs [--seconds N] [--seed S]
#
# --costs searches instead for the requests that take the most CPU time and memory at full nodes.
# Exits 1 if a server dies, a request gets no answer, a value of an honest client is gone, a permission is exceeded, or
# memory grows. `Benchmarks/measure record` saves the result in docs/results.

if [ "${1:-}" = --costs ]; then
    provide_etcd
    provide_python
    provide_server
    PYTHONPATH=Tests/Support exec .build/python/bin/python -B Tests/Tools/CostFuzz "${@:2}"
fi

server_options=()
if [[ " $* " = *" --address-sanitizer "* ]]; then
    # A separate build folder keeps the ordinary build intact.
    server_options=(--scratch-path "$repository/.build-address-sanitizer" "${address_sanitizer_options[@]}")
    # By default the sanitizer keeps hundreds of MiB in each of the nine servers.
    export ASAN_OPTIONS=detect_leaks=0:quarantine_size_mb=16:max_uar_stack_size_log=16
fi
install_missing cc:gcc
fuzz=$(release_build Fuzz)
provide_server "${server_options[@]}"
cd "$caller"
exec "$fuzz" --binary "$SHARDKV_BINARY" "$@"
