# Builds the reference of the Swift client with DocC. A warning, such as a broken link, is an error.

[ $# -le 1 ] || fail "usage: scripts/generate.sh reference [DIRECTORY]"
output=$(realpath -m "${1:-$repository/.build/reference}")
[ ! -e "$output" ] || [ -e "$output/metadata.json" ] || fail "$output exists, and DocC would replace it; name a new directory"
cd "$repository"
command -v docc >/dev/null || fail "docc is missing; it comes with the Swift toolchain"

swift build "${compiler_options[@]}" --target ShardKV
products=$(swift build --show-bin-path)
symbols=$(mktemp -d)
trap 'rm -rf "$symbols"' EXIT
# The C modules that the client imports.
modules=()
for map in "$products"/C*.build/module.modulemap Sources/C/*/module.modulemap \
    .build/checkouts/*/Sources/*/include/module.modulemap; do
    modules+=(-Xcc "-fmodule-map-file=$map" -Xcc "-I$(dirname "$map")")
done
swift symbolgraph-extract -module-name ShardKV -target "$(basename "$(dirname "$products")")" -I "$products/Modules" \
    "${modules[@]}" -skip-inherited-docs -output-dir "$symbols"
docc convert Sources/Client/ShardKV/ShardKV.docc --additional-symbol-graph-dir "$symbols" --warnings-as-errors \
    --output-path "$output"
echo "To read it: python3 -m http.server --bind 127.0.0.1 -d $output, and open /documentation/shardkv/"
