# Generates the Go client's stubs, or with --check compares them. Their file is registered as shardkv/kv.proto, so that
# a program can also use etcd's kv.proto.

[[ $* == "" || $* == --check ]] || fail "unknown arguments: $*; see --help"
install_missing protoc:protobuf-compiler protoc-gen-go:protoc-gen-go protoc-gen-go-grpc:protoc-gen-go-grpc
cd "$repository" || exit
output=$(mktemp -d)
trap 'rm -r "$output"' EXIT
protoc --proto_path=shardkv=proto --go_out="$output" --go-grpc_out="$output" shardkv/kv.proto
if [ "$*" = --check ]; then
    diff -rq "$output/shardkv/kvpb" clients/go/kvpb || fail "the Go stubs are out of date; run scripts/generate.sh go"
else
    cp -r "$output/shardkv/kvpb" clients/go
fi
