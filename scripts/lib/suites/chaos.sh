# Injects faults into real servers under load, and checks everything that their clients observed.
#
#   scripts/test.sh chaos [--runs N] [--jobs J] [--seed S] [--seconds N] [--sieges N] [--fault KIND] [--varied]
#                         [--result PAGE] [--output DIRECTORY]
#
# Each run starts the reference cluster and about 30 callers, and draws its faults from one list: of processes, links,
# disks, clocks, the shard map, etcd and callers (docs/internals/testing.md). In a siege one node or link is faulty, and
# no call may fail. In a storm of --seconds, faults of all nodes overlap. In the last siege a machine is permanently
# lost. The whole history has to be linearizable. An incident, such as a lost registry or days that pass, may replace a
# siege. The seed decides what is done, and when. With --varied it also draws the cluster. Without root, the faults that
# need it are left out, and a notice names them.
#
# The last line has the counts of operations, faults and violations. Exits 1 if there are any violations; then schedule,
# history and logs are in DIRECTORY (chaos-failures), and a line says how to run it again. --result writes the totals
# to a Markdown file; `Benchmarks/measure record` uses it to update docs/results.
#
# With --no-flush or --unsafe-off RULE (lease, hold-read, deduplication, …) the check has to find
# violations. --pause N is the longest that a caller waits between two calls, in milliseconds. --show-schedule says what
# would happen, and does nothing.

revision=$(revision)
install_missing cc:gcc
[ "$(id -u)" -ne 0 ] || install_missing ip:iproute2 nft:nftables
provide_etcd
[[ " $* " != *" --unsafe-off"* ]] || export SHARDKV_ABLATIONS=1
chaos=$(release_build Chaos)
provide_server
cd "$caller"
exec "$chaos" --binary "$SHARDKV_BINARY" --revision "$revision" "$@"
