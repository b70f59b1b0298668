# Regenerates the C sources of the files in proto/ with protoc-c, their Swift values, and the description for
# gRPC clients that have no stubs.

output=$(mktemp -d)
trap 'rm -rf "$output"' EXIT
protoc-c --proto_path=proto --c_out="$output" {kv,admin,peer}.proto
protoc-c --proto_path=proto/grpc --c_out="$output" standard.proto
protoc-c --proto_path=proto/grpc/health/v1 --c_out="$output" health.proto
mkdir -p "$output/grpc/reflection/v1alpha"
sed 's/reflection\.v1;/reflection.v1alpha;/' proto/grpc/reflection/v1/reflection.proto \
    >"$output/grpc/reflection/v1alpha/reflection.proto"
protoc -I proto -I proto/grpc -I "$output" --include_imports --descriptor_set_out="$output/services.protoset" \
    {kv,admin}.proto grpc/health/v1/health.proto grpc/reflection/v1{,alpha}/reflection.proto \
    google/rpc/error_details.proto
python3 -B scripts/lib/generate-swift "$output" proto/{kv,admin,peer}.proto

for file in Sources/C/CKeyValueProto/{include/kv.pb-c.h,kv.pb-c.c} \
    Sources/C/CClusterProto/{include/{admin,peer}.pb-c.h,{admin,peer}.pb-c.c} \
    Sources/ControlPlane/KVMetadata/Generated/{ClusterEnums,ClusterMessages,Method+cost}.swift \
    Sources/DataPlane/KVReplica/Generated/{BorrowedMessages,Mutation}.swift \
    Sources/DataPlane/KVNode/{Requests/Generated/ColdRequest,Runtime/Generated/Method+rules}.swift \
    Sources/Server/KVGRPC/Resources/services.protoset \
    Sources/Shared/KVWire/Generated/{Enums,Messages,Methods}.swift \
    Sources/C/CGRPCProto/{include/{health,standard}.pb-c.h,{health,standard}.pb-c.c}; do
    made=$output/$(basename "$file")
    if [ "${1:-}" = --check ]; then
        diff -u "$file" "$made" || fail "$file is not what proto/ generates; run scripts/generate.sh"
    else
        cmp -s "$made" "$file" || mv "$made" "$file"
    fi
done
