# Looks for memory errors with AddressSanitizer, and for data races with ThreadSanitizer. The reference cluster runs
# with four event loops in each node, under load at the native, gRPC and Redis ports, while its nodes fail in turn.
#
#   scripts/test.sh sanitizers [--seconds N]                                  both, one after the other
#   scripts/test.sh sanitizers address|thread [--seconds N] [--result FILE]
#
# The failovers go on for N seconds (default: 600), and until each kind has happened. Exits 1 if the sanitizer reports
# anything, a server or a script worker crashes, an answer is wrong, a write is lost, or a kind of call does not succeed
# after each fault. `Benchmarks/measure record` saves the result in docs/results.
# Each sanitizer has a debug build of its own.

case ${1:-} in
address | thread)
    sanitizers=("$1")
    shift
    ;;
"" | -*)
    sanitizers=(address thread)
    [[ $* != *--result* ]] || fail "a result is that of one sanitizer; begin the arguments with address or thread"
    ;;
*) refuse_arguments "$@" ;;
esac

install_missing
provide_etcd
provide_python

build() {
    swift build --package-path "$repository" --scratch-path "$scratch" --product shardkv --disable-index-store \
        "${compiler_options[@]}" "$@" >&2
}

build_address() { build "${address_sanitizer_options[@]}"; }

build_thread() {
    local locks=$repository/Tests/Support/ThreadSanitizer/locks.c link=(-Xlinker "$scratch/locks.o") name
    mkdir -p "$scratch"
    # Swift's own clang knows Swift's calling convention.
    "$(dirname "$(realpath "$(command -v swift)")")/clang" -c -fPIC -O1 -Wall -Werror -o "$scratch/locks.o" "$locks"
    for name in $(nm "$scratch/locks.o" | sed -n 's/.* T __wrap_//p'); do link+=(-Xlinker "--wrap=$name"); done
    # SwiftPM does not know that the program depends on this file.
    [ "$SHARDKV_BINARY" -nt "$locks" ] || rm -f "$SHARDKV_BINARY"
    build --sanitize thread "${link[@]}"
}

cd "$caller"
for sanitizer in "${sanitizers[@]}"; do
    scratch=$repository/.build/$sanitizer-sanitizer
    export SHARDKV_BINARY=$scratch/debug/shardkv PYTHONPATH=$repository/Tests/Support:$repository/Tests/Tools/Drill

    step "build with the $sanitizer sanitizer"
    "build_$sanitizer"

    step "$sanitizer sanitizer"
    check "$repository/.build/python/bin/python" -B "$repository/Tests/Process/Sanitizers" "$sanitizer" "$@"
done
finish
