#!/usr/bin/env bash
# Runs the channel set-ups of docs/grpc.md, in Python and in Go, while each of three nodes is killed, hangs and is cut
# off. No increment may be lost or doubled, and no gap may be longer than 5 s. Needs root, and three minutes.
#
#   scripts/test-grpc-faults.sh [--save]
#
# --save writes docs/results/grpc-faults.md. SHARDKV_BINARY=PROGRAM is the server to test; without it one is built.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"
cd "$(dirname "$0")/.."
install_missing protoc:protobuf-compiler go:golang-go protoc-gen-go:protoc-gen-go \
    protoc-gen-go-grpc:protoc-gen-go-grpc /usr/sbin/nft:nftables ip:iproute2
[[ -d /usr/share/gocode/src/google.golang.org/grpc && -d /usr/share/gocode/src/google.golang.org/protobuf ]] ||
    as_root apt-get install -q -y --no-install-recommends golang-google-grpc-dev golang-github-golang-protobuf-1-5-dev >&2
provide_etcd
provide_server

environment=$PWD/.build/tools/grpc-python
[ -x "$environment/bin/python" ] || python3 -m venv "$environment"
"$environment/bin/pip" install --quiet --disable-pip-version-check grpcio grpcio-tools
with_own_network "$environment/bin/python" Tests/Process/Hosts/grpc_faults.py "$@"
