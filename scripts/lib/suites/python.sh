# Tests the Python client in a virtual environment of its own: lint, types, then all tests. It also tests the drill's
# ledger.
#
#   scripts/test.sh python [--short | --rest]
#
# --short skips the long files: mutation tests, scenarios, and most of those that start servers or programs. --rest runs
# only those.
#
# SHARDKV_BINARY=PROGRAM is the server to test with, SHARDKV_FAKE_CLUSTER=PROGRAM plays the scenarios
# (shardkv-fake-cluster); without them those tests are skipped.

long=(tests/test_{scenarios,examples,real_cluster,other_clients,security,forks,gunicorn,endings}.py)
long+=(tests/test_{one_address,own_stubs,first_session,cancellation}.py)
case "$*" in
"") selection=() ;;
--short) selection=("${long[@]/#/--ignore=}" --ignore=tests/test_mutations.py) ;;
--rest) selection=() ;;
*) refuse_arguments "$@" ;;
esac
provide_python
install_missing protoc:protobuf-compiler
# The tests with servers exchange values with the C client, and call the example's web application.
[ -z "${SHARDKV_BINARY:-}" ] || install_missing make:make cc:gcc curl:curl pgrep:procps

environment=$PWD/.build/python
cd clients/python
# Most tests wait for other processes, so they run in parallel.
tests=("$environment/bin/pytest" --quiet --numprocesses 4 --dist worksteal "${selection[@]}")
if [ "$*" = --rest ]; then
    check "${tests[@]}" "${long[@]}"
    # They run apart, because each expects one particular failure, which servers that take the CPU could change.
    check "${tests[@]}" tests/test_mutations.py
    finish
    exit
fi

generator=../../proto/conformance/generator
check "$environment/bin/ruff" check --config pyproject.toml --quiet . "$generator"
check "$environment/bin/ruff" format --config pyproject.toml --quiet --check . "$generator"
examples=(../../Tests/Process/{GRPC,Go,Recovery,Redis,Releases,Sanitizers} ../../Tests/Tools/{CostFuzz,Drill})
examples+=(../../examples)
check "$environment/bin/ruff" check --config pyproject.toml --quiet "${examples[@]}"
check "$environment/bin/ruff" format --config pyproject.toml --quiet --check "${examples[@]}"
measure=(--target-version py39 ../../Benchmarks/measure ../../Tests/Support/harness)
check "$environment/bin/ruff" check --config pyproject.toml --quiet "${measure[@]}"
check "$environment/bin/ruff" format --config pyproject.toml --quiet --check "${measure[@]}"
check "$environment/bin/mypy"
check "${tests[@]}"
check "$environment/bin/pytest" --quiet --config-file pyproject.toml ../../Tests/Tools/Drill
finish
