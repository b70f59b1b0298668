# Builds and runs the Swift tests. It needs requirements.sh.

test_targets() { basename -a "$repository"/Tests/{Unit,Process}/*Tests; }

# build_tests NAME TARGET… builds these test targets and tools, for `swift_tests NAME`.
build_tests() {
    local options=("${compiler_options[@]}")
    [ "$1" != all ] || options+=(--explicit-target-dependency-import-check error)
    SHARDKV_TARGETS="${*:2}" swift build --build-tests "${options[@]}" || return
    # SwiftPM links every selection to the same file, so another build could replace it in the middle of a test run.
    ln -f .build/debug/shardkvPackageTests.xctest ".build/debug/$1.xctest"
}

# swift_tests NAME [OPTION…] runs the tests of that build, one at a time. It starts their executable directly, because
# two `swift test` commands cannot share a build folder.
swift_tests() {
    NO_COLOR=1 OPENSSL_CONF=/dev/null ".build/debug/$1.xctest" --testing-library swift-testing --no-parallel "${@:2}"
}
export -f build_tests swift_tests

# test_target TARGET [OPTION…] builds and runs one test target.
test_target() {
    # shellcheck disable=SC2119
    install_missing
    [ ! -d "Tests/Process/$1" ] || provide_etcd
    [ "$1" != IntegrationTests ] || provide_prometheus
    build_tests target "$1" 2>&1 | sed -u '/is not used by any target$/d; /^remark: Incremental compilation/d'
    swift_tests target "${@:2}"
}
