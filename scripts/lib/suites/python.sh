# Tests the Python client, the project's scripts, and the ledger of the disaster recovery test.
#
#   scripts/test.sh python [OPTION OF PYTEST…]
#
# SHARDKV_BINARY=PROGRAM is the server to test with, SHARDKV_FAKE_CLUSTER=PROGRAM plays the scenarios
# (shardkv-fake-cluster); without them those tests are skipped.

provide_python
install_missing protoc:protobuf-compiler
# The tests with servers exchange values with the C client, and call the example's web application.
[ -z "${SHARDKV_BINARY:-}" ] || install_missing make:make cc:gcc curl:curl pgrep:procps

cd clients/python
# Most tests wait for other processes, so they run in parallel.
tests=("${pytest[@]}" --numprocesses 4 --dist worksteal)
[ $# -eq 0 ] || exec "${tests[@]}" "$@"
check "${tests[@]}" --ignore tests/test_mutations.py
# They run apart, because each expects one particular failure, which servers that take the CPU could change.
check "${tests[@]}" tests/test_mutations.py
check "${pytest[@]}" --config-file pyproject.toml ../../Tests/Tools/Drill
finish
