# Remakes the Python client's *_pb2.py from proto/*.proto with protoc.

cd clients/python
output=$(mktemp -d)
trap 'rm -rf "$output"' EXIT
for name in kv admin peer; do
    protoc --proto_path=../../proto --python_out="$output" --pyi_out="$output" "$name.proto"
    # Of protoc's module only the imports and the descriptor remain; src/shardkv/descriptors.py says why.
    module=$output/${name}_pb2.py
    code=$(sed -nE -e 's/^import ([a-z]+_pb2) .*/from . import \1/p' \
        -e 's/^DESCRIPTOR = .*\.AddSerializedFile\(/descriptors.define(globals(), /p' "$module")
    printf '%s\n' "# Generated from proto/$name.proto by scripts/generate.sh. DO NOT EDIT!" \
        "from . import descriptors" "$code" >"$module"
    sed -i -E 's/^import [a-z]+_pb2 /from . &/' "${module}i"
done

for file in "$output"/*; do
    if [ "${1:-}" != "--check" ]; then
        mv "$file" src/shardkv/
    elif ! diff -u "src/shardkv/${file##*/}" "$file"; then
        fail "${file##*/} is out of date; run scripts/generate.sh"
    fi
done
