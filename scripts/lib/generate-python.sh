#!/usr/bin/env bash
# Remakes src/shardkv/*_pb2.py from proto/*.proto with protoc.
#
#   tools/generate-proto.sh           writes them
#   tools/generate-proto.sh --check   changes nothing; fails if what is committed differs
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/../../../scripts/requirements.sh"
help_if_asked "$@"
cd "$(dirname "$0")/.."

command -v protoc >/dev/null || {
    echo "error: protoc is missing; install it with: apt-get install protobuf-compiler" >&2
    exit 1
}
output=$(mktemp -d)
trap 'rm -rf "$output"' EXIT
for name in kv admin peer; do
    protoc --proto_path=../../proto --python_out="$output" --pyi_out="$output" "$name.proto"
    # Of protoc's module only the imports and the descriptor remain; src/shardkv/descriptors.py says why.
    module=$output/${name}_pb2.py
    code=$(sed -nE -e 's/^import ([a-z]+_pb2) .*/from . import \1/p' \
        -e 's/^DESCRIPTOR = .*\.AddSerializedFile\(/descriptors.define(globals(), /p' "$module")
    printf '%s\n' "# Generated from proto/$name.proto by tools/generate-proto.sh. DO NOT EDIT!" \
        "from . import descriptors" "$code" >"$module"
    sed -i -E 's/^import [a-z]+_pb2 /from . &/' "${module}i"
done

for file in "$output"/*; do
    if [ "${1:-}" != "--check" ]; then
        mv "$file" src/shardkv/
    elif ! diff -u "src/shardkv/${file##*/}" "$file"; then
        fail "${file##*/} is out of date; run clients/python/tools/generate-proto.sh"
    fi
done
