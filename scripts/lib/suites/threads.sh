# Looks for data races: three servers with ThreadSanitizer, two event loops and a disk each, under load at the native
# and the gRPC port. One server is killed under load, starts again and copies.
#
#   scripts/test.sh threads [--seconds N] [--result FILE]
#
# Each of the four rounds of load takes N seconds (default: 5). Exits 1 if the sanitizer reports anything, a server
# exits, an answer is wrong, or a kind of load never succeeds. `measure record` saves the result in docs/results.
#
# SHARDKV_BINARY=PROGRAM is the client; without it the sanitizer's build is the client too, which is slower.

install_missing h2load:nghttp2-client python3:python3

scratch=$repository/.build/thread-sanitizer
server=$scratch/debug/shardkv
locks=$repository/Tests/Support/ThreadSanitizer/locks.c
mkdir -p "$scratch"
# Swift's own clang knows Swift's calling convention.
"$(dirname "$(realpath "$(command -v swift)")")/clang" -c -fPIC -O1 -Wall -Werror -o "$scratch/locks.o" "$locks"
link=(-Xlinker "$scratch/locks.o")
for name in $(nm "$scratch/locks.o" | sed -n 's/.* T __wrap_//p'); do link+=(-Xlinker "--wrap=$name"); done
# SwiftPM does not know that the program depends on this file.
[ "$server" -nt "$locks" ] || rm -f "$server"
swift build --package-path "$repository" --scratch-path "$scratch" --product shardkv --sanitize thread \
    -debug-info-format none --disable-index-store "${link[@]}" >&2

export SHARDKV_BINARY=${SHARDKV_BINARY:-$server} PYTHONPATH=$repository/Tests/Support
cd "$caller"
exec python3 "$repository/Tests/Process/Threads/races.py" "$server" "$@"
