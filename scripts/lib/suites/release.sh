# The release tier: every test that `scripts/test.sh all` leaves out. Run it on an otherwise idle machine.
#
#   scripts/test.sh release          runs the steps that have not passed yet
#   scripts/test.sh release STEP…    runs these steps, even if they have passed
#   scripts/test.sh release --list   shows each step's state and command
#
# After an interruption or a failure, run the command again to resume. A step counts as passed until a file in Sources
# changes, or until you delete .build/release-tier, which also holds the logs.
# It needs root, git, micromamba and 10 GiB of memory.

steps=(
    "new-seeds             scripts/test.sh simulate --minutes 60"
    "fixed-seeds           scripts/test.sh simulate --histories 3000 --seed 1"
    "rule-mutations        scripts/test.sh simulate --each-rule --histories 5000 --seed 1"
    "fuzz                  scripts/test.sh fuzz --seconds 300"
    "fuzz-costs            scripts/test.sh fuzz --costs"
    "swift                 all_swift_tests"
    "plain-test            plain_swift test"
    "plain-release-build   plain_swift build -c release"
    "measuring-tool        measuring_tool_tests"
    "drill-small           scripts/test.sh drill --small"
    "chaos                 scripts/test.sh chaos --runs 30"
    "c-valgrind            c_client_under_valgrind"
    "recovery              scripts/test.sh recovery -m long"
    "redis                 env SHARDKV_TEST_KEYS=1000000 scripts/test.sh redis -m long"
    "valkey                redis_tests_with_valkey"
    "redis-suites          scripts/test.sh redis-suites"
    "grpc                  scripts/test.sh grpc -m long"
    "grpc-faults           scripts/test.sh grpc-faults"
    "go                    scripts/test.sh go -m long"
    "drill                 scripts/test.sh drill --followed"
    "drill-four-loops      scripts/test.sh drill --threads 4 --size 512MiB"
    "drill-turnover        scripts/test.sh drill --turnover --size 512MiB"
    "drill-without-disks   scripts/test.sh drill --without-disks"
    "upgrade               scripts/test.sh upgrade"
    "upgrade-four-loops    scripts/test.sh upgrade --threads 4 --small"
    "sanitizers            scripts/test.sh sanitizers"
    "page                  scripts/test.sh page"
    "setup                 scripts/test.sh setup"
    "package               scripts/package.sh"
    "containers            scripts/test.sh containers"
)

# The runner cannot select tests by their trait, so this repeats those of CI. Here the simulation's tests run in a debug
# build, which checks assertions and the bounds of unsafe buffers. The chaos tests need ablations.
all_swift_tests() {
    install_missing cc:gcc openssl:openssl curl:curl pgrep:procps ip:iproute2 /usr/sbin/nft:nftables
    provide_etcd
    provide_prometheus
    SHARDKV_ABLATIONS=1 provide_server
    mapfile -t targets < <(test_targets)
    build_tests all "${targets[@]}"
    SHARDKV_TEST_TIER=release swift_tests all
}

# plain_swift ARGUMENT… runs a command of SwiftPM as a developer types it, in a fresh clone of the present commit.
plain_swift() {
    install_missing git:git cc:gcc
    provide_etcd
    rm -rf .build/fresh-clone
    git clone --quiet . .build/fresh-clone
    PATH=$PATH:$PWD/.build/tools/usr/bin env -C .build/fresh-clone -u SHARDKV_STRICT swift "$@"
}

measuring_tool_tests() {
    install_missing make:make cc:gcc
    provide_etcd
    provide_server
    python3 Benchmarks/measure test
}

c_client_under_valgrind() {
    install_missing make:make cc:gcc valgrind:valgrind
    provide_server
    SHARDKV_FUZZ_ITERATIONS=300 make -C clients/c --silent check check-valgrind
}

# CI compares with Debian's Redis, which lacks newer features such as TTLs for hash fields.
redis_tests_with_valkey() {
    local folder=$PWD/.build/tools/valkey
    [ -x "$folder/bin/valkey-server" ] ||
        micromamba create --quiet --yes --prefix "$folder" --channel conda-forge valkey-server=9.1
    # The package also installs Valkey as redis-server, which would replace Redis in the tests that need Redis itself.
    mkdir -p "$folder/valkey-only"
    ln -sf "$folder"/bin/valkey-* "$folder/valkey-only"
    PATH=$PATH:$folder/valkey-only scripts/test.sh redis -m "not long" --numprocesses 2 --dist loadfile
}

logs=.build/release-tier/$(seed_of_sources)
has_passed() { [ -e "$logs/$1.passed" ]; }
if [ "$*" = --list ]; then
    for line in "${steps[@]}"; do
        if has_passed "${line%% *}"; then echo "passed    $line"; else echo "pending   $line"; fi
    done
    exit
fi
for name in "$@"; do
    [[ " ${steps[*]%% *} " = *" $name "* ]] || fail "there is no step '$name'; see scripts/test.sh release --list"
done
if [ $# -eq 0 ]; then
    [ "$(id -u)" -eq 0 ] || fail "run the release tier as root; its network faults and containers need that"
    command -v micromamba >/dev/null || fail "install micromamba; the release tier gets Valkey and Kubernetes with it"
fi

unset SHARDKV_BINARY
export SHARDKV_STRICT=1
for line in "${steps[@]}"; do
    read -ra words <<<"$line"
    name=${words[0]}
    if [ $# -gt 0 ]; then
        [[ " $* " = *" $name "* ]] || continue
    elif has_passed "$name"; then
        echo "== $name: passed in an earlier run"
        continue
    fi
    rm -f "$logs/$name.passed"
    run_job "$name" "${words[@]:1}"
    has_failed "$name" || touch "$logs/$name.passed"
done
summarize_jobs
