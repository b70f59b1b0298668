# Runs generated stubs in Python, Go and C on the reference cluster, while each node is killed, hangs and is cut off,
# and all nodes restart. No increment may be lost or doubled, no lock may have two owners, and the fault of one node may
# cause no gap longer than 5 s. It first runs the examples, and the Ruby of docs/grpc.md. Needs root, and five minutes.
#
#   scripts/test.sh grpc-faults [--short] [--save] [--note TEXT]
#
# --short has one kill and one hang before the restarts.
# --save writes docs/results/tests.md#grpc-faults, and --note adds a sentence on the build or the machine to it.

install_missing protoc:protobuf-compiler go:golang-go protoc-gen-go:protoc-gen-go \
    protoc-gen-go-grpc:protoc-gen-go-grpc /usr/sbin/nft:nftables ip:iproute2 make:make cc:gcc \
    ruby:ruby grpc_ruby_plugin:protobuf-compiler-grpc
libraries=(golang-google-grpc-dev golang-github-golang-protobuf-1-5-dev golang-github-google-uuid-dev ruby-grpc)
dpkg -s "${libraries[@]}" >/dev/null 2>&1 || install_packages "${libraries[@]}"
provide_etcd
provide_server
provide_grpc_python
with_own_network "$PWD/.build/tools/grpc-python/bin/python" Tests/Process/Hosts/grpc_faults.py "$@"
