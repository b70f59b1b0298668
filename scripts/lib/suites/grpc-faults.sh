# Runs generated stubs in Python, Go and C on the reference cluster, while each node is killed, hangs and is cut off,
# and all nodes restart. No increment may be lost or doubled, no lock may have two owners, and the fault of one node may
# cause no gap longer than 5 s. It first runs the examples. Needs root, and five minutes.
#
#   scripts/test.sh grpc-faults

[ $# -eq 0 ] || refuse_arguments "$@"
install_missing /usr/sbin/nft:nftables ip:iproute2 make:make cc:gcc
provide_go
provide_grpc_ruby
provide_etcd
provide_server
provide_python
with_own_network "$PWD/.build/python/bin/python" Tests/Process/Hosts/grpc_faults.py
