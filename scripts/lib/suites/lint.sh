# Checks the format of the Swift and Python code, the Python types, the shell scripts and the .proto files, and that the
# generated sources are current. Also checks all links in the documents, all mentions of their pages, and the files of
# the publishing checklist.
#
#   scripts/test.sh lint
#
# The generated sources are compared with the output of this host's generators. They were made with Debian 12's.

[ $# -eq 0 ] || refuse_arguments "$@"
step "linters"
provide_python
tools=$PWD/.build/python/bin

step "Swift format"
check swift format lint --strict --parallel -r --configuration .swift-format Package.swift Sources Tests examples/swift

step "shell scripts"
if install_optional shellcheck:shellcheck; then
    check shellcheck -x scripts/*.sh scripts/lib/{,suites/}*.sh .ci/run Sources/Build/*/*.sh \
        packaging/shardkv-install packaging/{pre,post}{inst,rm}
fi

step "proto files and generated sources"
check "$tools/buf" lint proto
check scripts/generate.sh --check

step "links"
check "$tools/python" -m pytest --quiet -p no:asyncio -p no:cacheprovider scripts/lib/manual
check "$tools/python" scripts/lib/manual/links.py

step "Python format and types"
ruff() {
    check "$tools/ruff" check --config pyproject.toml --quiet "$@"
    check "$tools/ruff" format --config pyproject.toml --quiet --check "$@"
}
cd clients/python
ruff . ../../{examples,proto/conformance/generator,scripts/lib/manual} ../../Tests/Tools/{CostFuzz,Drill} \
    ../../Tests/Process/{GRPC,Go,Recovery,Redis,Releases,Sanitizers}
ruff --target-version py39 ../../Benchmarks/measure ../../Tests/Support/harness
check "$tools/mypy"
finish
